// Command lookupctl is the operator's command line of lookupd: it shows a
// cluster (status, check, peers), asks it as consumers do (lookup), changes it
// (peer remove, leader transfer, topic and channel) and runs one on this
// machine to play with (dev).
//
// The commands in this package parse flags, call the packages below internal/, and print the results.
// newRoot has the command tree. The rules of check and why are in the packages health and why.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/mattn/go-isatty"

	"github.com/lookupd/lookupd/cmd/internal/timezone"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/store/raftlog"
)

func main() {
	raftlog.CheckIfAsked()
	timezone.Use(os.Getenv("TZ"))
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // Under nohup, a lost terminal must not interrupt a recovery.
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	code := run(ctx, os.Args[1:], output.Streams{
		Out: os.Stdout, Err: os.Stderr, In: os.Stdin,
		InTerminal: isTerminal(os.Stdin), OutTerminal: isTerminal(os.Stdout), ErrTerminal: isTerminal(os.Stderr),
	}, os.Getenv)
	stop()
	os.Exit(code)
}

// isTerminal uses isatty rather than the file mode, because /dev/null is a character device too.
func isTerminal(f *os.File) bool { return isatty.IsTerminal(f.Fd()) }
