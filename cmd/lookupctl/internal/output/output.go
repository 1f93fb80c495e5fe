// Package output writes all that lookupctl prints or saves: tables, CSV, JSON, prompts, progress and
// files. Results go to standard output, and everything else to standard error.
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

	mu    sync.Mutex // serializes writes, and guards the fields below
	err   error
	noted map[string]bool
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
	p.mu.Lock()
	defer p.mu.Unlock()
	err, p.err, p.noted = p.err, nil, nil
	return err
}

// JSON prints a document on one line.
func (p *Printer) JSON(document any) error {
	var line strings.Builder
	encoder := json.NewEncoder(&line)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(document)
	p.write(line.String())
	return err
}

// Linef prints a line of the command's result.
func (p *Printer) Linef(format string, args ...any) { p.write(fmt.Sprintf(format, args...) + "\n") }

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
	return p.Resultf(message{fmt.Sprintf(format, args...)}, format, args...)
}

// Notef prints a line to standard error.
func (p *Printer) Notef(format string, args ...any) { p.writeErr(fmt.Sprintf(format, args...) + "\n") }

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
		p.writeErr("\r\x1b[K" + fmt.Sprintf(format, args...))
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
	p.writeErr(question + " [y/N] ")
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
	p.Out, p.Err = &screen, &screen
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
