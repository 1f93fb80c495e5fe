package main

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/offline"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/store/datadir"
)

// failRecovery leaves what an earlier release's recovery does if it cannot apply the log: a snapshot of a new cluster
// that claims to have all entries, but has none.
func failRecovery(path, scratch string) error { return writeEmptySnapshot(path, scratch, "recovered") }

// writeEmptySnapshot gives a stopped peer a snapshot at the end of its log.
func writeEmptySnapshot(path, scratch, clusterID string) error {
	peer, err := offline.Examine(path)
	if err != nil {
		return err
	}
	machine, err := fsm.New(fsm.Config{
		Dir: scratch, ClusterID: func() string { return clusterID }, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}
	defer machine.Close()
	content, _, err := machine.Save()
	if err != nil {
		return err
	}
	defer content.Close()
	dir, err := datadir.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	snapshots, err := dir.OpenSnapshots(hclog.NewNullLogger())
	if err != nil {
		return err
	}
	_, transport := raft.NewInmemTransport("")
	sink, err := snapshots.Create(raft.SnapshotVersionMax, peer.LastIndex, peer.LastTerm, raft.Configuration{}, 1,
		transport)
	if err != nil {
		return err
	}
	_, err = io.Copy(sink, content)
	return errors.Join(err, sink.Close())
}

func TestRecoverAfterAFailedRecoveryUsesItsCopy(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a")
	stoppedPeer(t, dir)
	outdated, foreign := t.TempDir(), t.TempDir()
	must(t, os.CopyFS(outdated, os.DirFS(dir)))
	stoppedPeer(t, dir)
	stoppedPeer(t, foreign)
	appendEntries(t, foreign, 99, 99)
	complete, incomplete := filepath.Join(dir, "before-recovery-1"), filepath.Join(dir, "before-recovery-2")
	before, after := t.TempDir(), t.TempDir()
	err := errors.Join(os.CopyFS(before, os.DirFS(dir)), failRecovery(dir, t.TempDir()),
		os.CopyFS(after, os.DirFS(dir)), os.Rename(before, complete), os.Rename(after, incomplete))
	if err != nil {
		t.Fatal(err)
	}
	must(t, os.Rename(outdated, filepath.Join(dir, "before-recovery-3")))
	must(t, os.Rename(foreign, filepath.Join(dir, "before-recovery-4")))
	for _, step := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"recover", "plan", dir}, exitFailed, "again with " + text.Quote(complete)},
		{[]string{"recover", "apply", "-y", dir}, exitFailed, "again with " + text.Quote(complete)},
		{[]string{"recover", "plan", complete}, exitOK, "recover apply " + text.Quote(complete)},
		{[]string{"recover", "apply", "--dry-run", complete}, exitOK, "What is there now is set aside"},
		{[]string{"recover", "apply", "-y", complete}, exitOK, "Recovered: cluster"},
		{[]string{"raft", "state", dir}, exitOK, "topics      1"},
	} {
		code, out, stderr := call(t, nil, step.args...)
		if code != step.code || !strings.Contains(out+stderr, step.want) {
			t.Fatalf("%v: exit code %d, want %d and %q\n%s%s", step.args, code, step.code, step.want, out, stderr)
		}
	}
}
