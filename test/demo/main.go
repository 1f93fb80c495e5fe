// Command demo makes docs/demo.svg: it runs a cluster, kills the leader, and draws what a
// terminal showed, as an animation. Run it in the folder test.
package main

import (
	"context"
	"errors"
	"fmt"
	"html"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/lookupd/lookupd/test/lab"
)

const (
	target = "../docs/demo.svg"

	lineHeight, charWidth, margin = 20, 8.4, 20 // of 14 px monospace
	columns                       = 92
	typing, reading               = 1.2, 0.9 // seconds before what a command prints, and for each command
)

type line struct {
	text string
	at   float64 // when it appears, in seconds
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

func run() (err error) {
	dir, err := os.MkdirTemp("", "demo-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	_, daemonErr := lab.Build(context.Background(), dir, lab.Command("lookupd")) // lookupctl finds it beside itself.
	lookupctl, err := lab.Build(context.Background(), dir, lab.Command("lookupctl"))
	if err := errors.Join(daemonErr, err); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := os.Setenv("TMPDIR", dir); err != nil { // where dev commands find each other
		return err
	}
	out, in, err := os.Pipe()
	if err != nil {
		return err
	}
	dev := exec.CommandContext(ctx, lookupctl, "dev", "--load", "4")
	dev.Stdout, dev.Cancel = in, func() error { return dev.Process.Signal(os.Interrupt) }
	if err := dev.Start(); err != nil {
		return err
	}
	defer func() {
		cancel()
		_ = dev.Wait() // it was interrupted
	}()
	var lines []line
	now := 0.0
	show := func(command, output string) {
		lines = append(lines, line{"$ " + command, now})
		now += typing
		for text := range strings.Lines(output) {
			lines = append(lines, line{strings.TrimRight(text, "\n"), now})
		}
		now += reading
	}
	started := ""
	for buffer := make([]byte, 4096); !strings.Contains(started, "Logs and data"); {
		n, err := out.Read(buffer)
		if err != nil {
			return fmt.Errorf("%w: %s", err, started)
		}
		started += string(buffer[:n])
	}
	started, _, _ = strings.Cut(started, "  --")
	show("lookupctl dev --load 4", started)
	for _, command := range []string{"lookupctl dev kill a", "lookupctl -a 127.0.0.1:4261 lookup load-1"} {
		said, err := exec.CommandContext(ctx, lookupctl, strings.Fields(command)[1:]...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%s: %w %s", command, err, said)
		}
		show(command, string(said))
	}
	return os.WriteFile(target, []byte(draw(lines, now+3)), 0o644)
}

// draw returns an SVG that shows the lines one after another, and begins again after so many seconds.
func draw(lines []line, seconds float64) string {
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%.0f" height="%d" font-family="ui-monospace, Menlo, Consolas, monospace" font-size="14">
<title>The leader of three lookupd peers is killed, and the next lookup is still right</title>
<style>text { fill: #d6dde4; white-space: pre } .command { fill: #86b1ff }
@media (prefers-reduced-motion: no-preference) { text { animation: %.1fs infinite } }
`, columns*charWidth+2*margin, len(lines)*lineHeight+2*margin, seconds)
	for i, l := range lines {
		percent := 100 * l.at / seconds
		fmt.Fprintf(&b, "@keyframes l%d { 0%%, %.1f%% { opacity: 0 } %.1f%%, 100%% { opacity: 1 } }\n", i, percent, percent+0.1)
	}
	b.WriteString("</style>\n<rect width=\"100%\" height=\"100%\" rx=\"8\" fill=\"#0e1216\"/>\n")
	for i, l := range lines {
		class := ""
		if strings.HasPrefix(l.text, "$ ") {
			class = ` class="command"`
		}
		fmt.Fprintf(&b, `<text x="%d" y="%d"%s style="animation-name: l%d">%s</text>`+"\n", margin, margin+(i+1)*lineHeight-5, class, i, html.EscapeString(l.text))
	}
	b.WriteString("</svg>\n")
	return b.String()
}
