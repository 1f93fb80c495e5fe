// Package output writes all that lookupctl prints or saves: tables, CSV, JSON, prompts, progress and
// files. Results go to standard output, and everything else to standard error.
//
// Names and messages can come from any nsqd or its clients, so the Printer escapes all text. With the
// format JSON, standard output carries only JSON, one document per line.
package output

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/usage"
)

// These are the values of --output.
const (
	Plain = "table"
	Wide  = "wide" // a table with all columns
	JSON  = "json"
	CSV   = "csv"
	Name  = "name" // only the first column
)

// Formats lists the values of --output.
var Formats = []string{Plain, Wide, JSON, CSV, Name}

// Streams are the standard streams of the process, and whether each is a terminal.
type Streams struct {
	In                                   io.Reader
	Out, Err                             io.Writer
	InTerminal, OutTerminal, ErrTerminal bool
}

// Printer writes the output of one command. All methods but Refresh may run concurrently. Most do not
// return write errors: Flush reports the first one.
type Printer struct {
	Streams
	Format  string
	NoColor bool
	Yes     bool // skips confirmations, and allows replacing files

	mu          sync.Mutex // serializes writes, and guards the fields below
	err         error
	noted       map[string]bool
	pending     []string // result lines that wait to become a JSON message
	hasDocument bool     // whether the command has printed JSON
}

// write writes to standard output.
func (p *Printer) write(s string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, err := io.WriteString(p.Out, s)
	p.err = cmp.Or(p.err, err)
}

// writeErr writes to standard error, whose failure cannot be reported anywhere.
func (p *Printer) writeErr(s string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, _ = io.WriteString(p.Err, s)
}

// Flush completes the output of a command, or of one refresh of --watch, and returns the first write error.
func (p *Printer) Flush() (err error) {
	if lines := p.takePending(); len(lines) > 0 {
		_ = p.JSON(message{strings.Join(lines, "\n")}) // A string always encodes.
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	err, p.err, p.noted, p.hasDocument = p.err, nil, nil, false
	return err
}

// JSON prints a document on one line.
func (p *Printer) JSON(document any) error {
	var line strings.Builder
	encoder := json.NewEncoder(&line)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(document)
	p.notePending()
	p.write(escapeLines(line.String()))
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hasDocument = true
	return err
}

// Linef prints a line of the command's result. In JSON, the lines become one {"message": ...} when the
// command ends, or go to standard error if it prints a document of its own.
func (p *Printer) Linef(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	if p.Format != JSON {
		p.write(escapeLines(line) + "\n")
		return
	}
	p.mu.Lock()
	p.pending = append(p.pending, line)
	hasDocument := p.hasDocument
	p.mu.Unlock()
	if hasDocument {
		p.notePending()
	}
}

func (p *Printer) takePending() (lines []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	lines, p.pending = p.pending, nil
	return lines
}

func (p *Printer) notePending() {
	for _, line := range p.takePending() {
		p.Notef("%s", line)
	}
}

// Log prints the lines of a log as they arrive. In JSON, it wraps those that are not JSON already.
func (p *Printer) Log(r io.Reader) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		var document any = message{lines.Text()}
		if json.Valid(lines.Bytes()) {
			document = json.RawMessage(lines.Bytes())
		}
		if err := cmp.Or(p.Resultf(document, "%s", lines.Text()), p.Flush()); err != nil {
			return err
		}
	}
	return lines.Err()
}

// Captionf prints a line above or below a table. Machine-readable formats omit it.
func (p *Printer) Captionf(format string, args ...any) {
	if p.Format == Plain || p.Format == Wide {
		p.Linef(format, args...)
	}
}

// Resultf prints the document if the format is JSON, and the formatted line otherwise.
func (p *Printer) Resultf(document any, format string, args ...any) error {
	if p.Format == JSON {
		return p.JSON(document)
	}
	p.Linef(format, args...)
	return nil
}

type message struct {
	Message string `json:"message"`
}

// Messagef prints a result that has no document of its own. In JSON it becomes {"message": ...}.
func (p *Printer) Messagef(format string, args ...any) error {
	lines := strings.Join(append(p.takePending(), fmt.Sprintf(format, args...)), "\n")
	return p.Resultf(message{lines}, "%s", lines)
}

// Savedf reports that the command has written to path. This is a note, except in JSON, where it is the result.
func (p *Printer) Savedf(path, format string, args ...any) {
	if p.Format == JSON && !p.IsStdout(path) {
		p.Linef(format, args...)
	} else {
		p.Notef(format, args...)
	}
}

// Notef prints a line to standard error.
func (p *Printer) Notef(format string, args ...any) {
	p.writeErr(escapeLines(fmt.Sprintf(format, args...)) + "\n")
}

// NoteOnce prints a line to standard error, unless this command has printed one with the same key.
func (p *Printer) NoteOnce(key, line string) {
	p.mu.Lock()
	if p.noted == nil {
		p.noted = map[string]bool{}
	}
	repeated := p.noted[key]
	p.noted[key] = true
	p.mu.Unlock()
	if !repeated {
		p.Notef("%s", line)
	}
}

// Progressf replaces the progress line on a terminal. An empty format erases it.
func (p *Printer) Progressf(format string, args ...any) {
	if p.ErrTerminal {
		p.writeErr("\r\x1b[K" + escape(fmt.Sprintf(format, args...)))
	}
}

// Confirm asks a yes-or-no question, and returns an error unless the user agrees before ctx ends.
func (p *Printer) Confirm(ctx context.Context, question string) error {
	switch {
	case p.Yes:
		return nil
	case !p.InTerminal:
		return usage.Errorf("%s Cannot ask for confirmation without a terminal: "+
			"use --yes to proceed, or --dry-run to preview", question)
	}
	p.notePending() // The user must see what the question is about.
	p.writeErr(escapeLines(question) + " [y/N] ")
	agreed := make(chan bool, 1)
	go func() { // A terminal read cannot be cancelled, so this goroutine may last until the process exits.
		line, err := bufio.NewReader(p.In).ReadString('\n')
		agreed <- err == nil && slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(line)))
	}()
	select {
	case yes := <-agreed:
		if yes && ctx.Err() == nil {
			return nil
		}
	case <-ctx.Done():
		p.writeErr("\n")
	}
	return errors.New("nothing was changed")
}

// Refresh prints one screen of --watch. It buffers the output of show, so that a terminal does not
// flicker. A failure of show is part of the screen, unless it is a usage error.
func (p *Printer) Refresh(ctx context.Context, interval time.Duration, show func() error) error {
	var screen strings.Builder
	if p.OutTerminal {
		fmt.Fprintf(&screen, "\x1b[H\x1b[2J%s, every %v\n\n", time.Now().Format(time.TimeOnly), interval)
	}
	streams := p.Streams
	defer func() { p.Streams = streams }()
	if p.Out = &screen; p.Format != JSON {
		p.Err = &screen
	}
	err := show()
	_ = p.Flush() // Writing to the buffer cannot fail.
	switch {
	case usage.Is(err):
		return err
	case ctx.Err() != nil:
		return nil
	case err != nil && err.Error() != "":
		p.Notef("lookupctl: %v", err)
	}
	_, err = io.WriteString(streams.Out, screen.String())
	return err
}
