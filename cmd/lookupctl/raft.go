package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cluster/offline"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/recovery"
	"github.com/lookupd/lookupd/internal/files"
)

func raftInfo(_ context.Context, e *env, args []string) error {
	r, err := offline.Examine(args[0])
	if err != nil {
		return recovery.WithAdvice(err)
	}
	noteLostEntries(e, r)
	if r.Mismatch != nil {
		e.out.Notef("This peer cannot start: %v", r.Mismatch)
	}
	t := output.NewTable("WHAT", "VALUE")
	t.Add("peer", r.ID)
	t.Add("cluster", r.ClusterID)
	t.Add("epoch", r.Epoch)
	t.Add("term", r.Term)
	t.Add("log begins at", r.FirstLog)
	t.Add("last index", r.LastIndex)
	t.Add("last term", r.LastTerm)
	t.Add("snapshot", r.Snapshot)
	t.Add("voters", idNames(r.Voters))
	t.Add("non-voters", idNames(r.NonVoters))
	return e.out.Table(r, t)
}

func newRaftLog(e *env) *cobra.Command {
	var from uint64
	var limit int
	cmd := e.command("log DIR", "List the entries of the log", func(_ context.Context, e *env, args []string) error {
		t := output.NewTable("INDEX", "TERM", "KIND", "WHAT", "+BYTES")
		var entries []offline.Entry
		err := offline.ReadLog(args[0], from, func(e offline.Entry) bool {
			entries = append(entries, e)
			return len(entries) != limit
		})
		if err != nil {
			return recovery.WithAdvice(err)
		}
		const maxWidth = 100
		for _, entry := range entries {
			if e.out.Format == output.Plain && len(entry.What) > maxWidth {
				entry.What = entry.What[:maxWidth] + "..."
			}
			t.Add(entry.Index, entry.Term, entry.Kind, strings.TrimSpace(entry.What), entry.Bytes)
		}
		return e.out.Table(entries, t)
	})
	cmd.Flags().Uint64Var(&from, "from", 0, "first index")
	cmd.Flags().IntVar(&limit, "limit", 100, "number of entries, 0 for all")
	return cmd
}

func newRaftState(e *env) *cobra.Command {
	var save string
	run := func(ctx context.Context, e *env, args []string) (err error) {
		scratch, err := files.TempDir("lookupctl-")
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
		copyTo := func(path string, r io.Reader) error {
			return e.out.SaveFile(ctx, path, func(w io.Writer) error {
				_, err := io.Copy(w, r)
				return err
			})
		}
		path := filepath.Join(scratch, "snapshot")
		err = offline.Rebuild(args[0], scratch, func(snapshot io.Reader) error { return copyTo(path, snapshot) })
		if err != nil {
			return recovery.WithAdvice(err)
		}
		if save != "" {
			snapshot, err := os.Open(path)
			if err != nil {
				return err
			}
			if err := errors.Join(copyTo(save, snapshot), snapshot.Close()); err != nil {
				return err
			}
			if e.out.IsStdout(save) {
				e.out.Out = e.out.Err // Keep the table out of the snapshot.
			}
		}
		return inspect(e.out, path, "")
	}
	cmd := e.command("state DIR", "Show the registry stored in a data directory, including uncommitted entries", run)
	cmd.Flags().StringVar(&save, "save", "", "also write it to this file, for snapshot restore (- for stdout)")
	return cmd
}
