package main

import (
	"cmp"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
)

func newLogs(e *env, use string) *cobra.Command {
	var follow bool
	var lines int
	cmd := e.command(use, "Show the latest lines of a peer's log", func(ctx context.Context, e *env, _ []string) error {
		response, err := e.lookupd.OnePeer().Stream(ctx, api.PathLogs, "lines", lines, "follow", follow)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		err = e.out.Log(response.Body)
		switch {
		case ctx.Err() != nil:
			return nil // An interrupt is the normal way to stop following.
		case err != nil:
			return err
		case follow:
			return fmt.Errorf("%s closed the log stream because it is shutting down", response.Request.URL.Host)
		}
		return nil
	})
	cmd.Long = cmd.Short + `. The peer keeps the last 5,000 lines in memory. If you read
too slowly, lines are skipped and their number is shown. Choose the peer with -a.`
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing new lines")
	cmd.Flags().IntVarP(&lines, "lines", "n", 100, "number of lines to begin with")
	return cmd
}

func newDebug(e *env) *cobra.Command {
	run := func(ctx context.Context, e *env, args []string) error {
		path := "lookupd-debug-" + time.Now().UTC().Format("20060102T150405Z") + ".tar.gz"
		if len(args) > 0 {
			path = args[0]
		}
		e.lookupd = e.lookupd.OnePeer()
		e.lookupd.Timeout = cmp.Or(e.timeout, adminTimeout)
		var size int64
		err := e.out.SaveFile(ctx, path, func(w io.Writer) error {
			return download(ctx, e, api.PathBundle, func(body *output.ProgressReader) error {
				unzipped, err := gzip.NewReader(io.TeeReader(body, w))
				if err != nil {
					return fmt.Errorf("the response is not a valid support bundle: %w", err)
				}
				_, err = io.Copy(io.Discard, unzipped) // The gzip checksum detects a truncated download.
				size = body.Done
				return err
			})
		})
		if err == nil {
			e.out.Savedf(path, "Saved %s, %d bytes. Review it before you share it.", path, size)
		}
		return err
	}
	cmd := e.command("debug [FILE]", "Save a support bundle for troubleshooting a peer", run)
	cmd.Long = cmd.Short + `: a tar.gz that only you may read, with the peer's view of the cluster,
check, settings, metrics, goroutines, heap profile and latest log lines.
The bundle contains topic and host names, but no secrets. Choose the peer with -a. Without FILE, the bundle is
saved in the current directory; - writes it to stdout.`
	return cmd
}

var logLevels = []string{"debug", "info", "warn", "error", "fatal"}

func newLogLevel(e *env) *cobra.Command {
	run := func(ctx context.Context, e *env, args []string) error {
		if len(args) == 0 {
			return showConfig(ctx, e, []string{"log-level"})
		}
		lookupd := e.lookupd.OnePeer()
		l, r, err := client.Send[api.LogLevel](ctx, lookupd, http.MethodPut, api.PathLogLevel, "level", args[0])
		if err != nil {
			return err
		}
		return e.out.Resultf(r.Body, "%s: log level is now %s (was %s) until the next restart.",
			r.Peer, l.Level, l.Before)
	}
	cmd := e.command("log-level [LEVEL]", "Show or change what a peer logs, until it restarts", run)
	cmd.Long = cmd.Short + ": " + strings.Join(logLevels, ", ") + "."
	return cmd
}
