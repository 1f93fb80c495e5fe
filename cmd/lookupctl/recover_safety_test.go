package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/offline"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/store/datadir"
	"github.com/lookupd/lookupd/store/raftlog"
)

// appendEntries gives a stopped peer a current term, and appends one empty entry for each of entryTerms.
func appendEntries(t *testing.T, path string, currentTerm uint64, entryTerms ...uint64) {
	t.Helper()
	before, err := offline.Examine(path)
	must(t, err)
	dir, err := datadir.Open(path)
	must(t, err)
	log, err := dir.OpenLog(raftlog.Config{OnFatal: func(err error) { t.Error(err) }})
	must(t, err)
	must(t, log.SetUint64([]byte("CurrentTerm"), currentTerm))
	for i, term := range entryTerms {
		must(t, log.StoreLog(&raft.Log{Index: before.LastIndex + 1 + uint64(i), Term: term, Type: raft.LogNoop}))
	}
	must(t, errors.Join(log.Close(), dir.Close()))
}

// A deposed leader can have the longest log and the highest current term, and still lack acknowledged changes.
func TestPlanChoosesTheLogThatEndsInTheLatestTerm(t *testing.T) {
	t.Parallel()
	deposed, elected := filepath.Join(t.TempDir(), "deposed"), filepath.Join(t.TempDir(), "elected")
	stoppedPeer(t, deposed)
	must(t, os.CopyFS(elected, os.DirFS(deposed)))
	appendEntries(t, deposed, 30, 10, 10, 10)
	appendEntries(t, elected, 20, 20)
	for _, dirs := range [][]string{{deposed, elected}, {elected, deposed}} {
		code, out, stderr := call(t, nil, "recover", "plan", dirs[0], dirs[1])
		if code != exitOK || !strings.Contains(out, elected+" is the most advanced") ||
			!strings.Contains(out, "recover apply "+text.Quote(elected)) {
			t.Errorf("exit code %d\n%s%s", code, out, stderr)
		}
	}
}

// A peer that has returned from a disk snapshot can win a later term, and still lack what another has committed.
func TestPlanChoosesNoneOfTwoHistories(t *testing.T) {
	t.Parallel()
	kept, reverted := filepath.Join(t.TempDir(), "kept"), filepath.Join(t.TempDir(), "reverted")
	stoppedPeer(t, kept)
	must(t, os.CopyFS(reverted, os.DirFS(kept)))
	appendEntries(t, kept, 10, 10, 10, 10)
	appendEntries(t, reverted, 20, 20)
	peer, err := offline.Examine(kept)
	must(t, err)
	must(t, writeEmptySnapshot(kept, t.TempDir(), peer.ClusterID))
	code, out, stderr := call(t, nil, "recover", "plan", kept, reverted)
	if code != exitOK || !strings.Contains(out, "different histories: "+kept+" has committed") ||
		strings.Contains(out, "most advanced") || strings.Contains(out, "no recovery is needed") {
		t.Errorf("exit code %d\n%s%s", code, out, stderr)
	}
	if !strings.Contains(out+stderr, kept+" and "+reverted+" are copies of the peer a") {
		t.Errorf("the plan does not name the clone:\n%s%s", out, stderr)
	}
}

// The directory that cannot be examined may be the one with the latest changes.
func TestPlanRefusesARunningPeerAndAWrongDirectory(t *testing.T) {
	t.Parallel()
	stopped, running := filepath.Join(t.TempDir(), "stopped"), filepath.Join(t.TempDir(), "running")
	stoppedPeer(t, stopped)
	must(t, os.CopyFS(filepath.Join(running, "before-reset-1"), os.DirFS(stopped)))
	dir, err := datadir.Open(running)
	must(t, err)
	defer dir.Close()
	for _, args := range [][]string{
		{"recover", "plan", stopped, running},
		{"recover", "plan", stopped, t.TempDir()},
		{"reset", "--dry-run", running},
	} {
		synctest.Test(t, func(t *testing.T) { // This skips the wait for the lock.
			if code, out, stderr := call(t, nil, args...); code != exitFailed {
				t.Errorf("%v: exit code %d\n%s%s", args, code, out, stderr)
			}
		})
	}
}

func TestRecoveryAndResetChangeNothingUnlessAllowed(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "a")
	stoppedPeer(t, dir)
	checkChangesNothing := func(want int, args ...string) {
		t.Helper()
		code, out, stderr := callAtTerminal(t, "n\n", append(args, dir)...)
		copies, err := filepath.Glob(filepath.Join(dir, "before-*"))
		if code != want || len(copies) > 0 || err != nil {
			t.Fatalf("%v: exit code %d with the copies %v, %v\n%s%s", args, code, copies, err, out, stderr)
		}
	}
	checkChangesNothing(exitFailed, "recover", "apply")
	checkChangesNothing(exitOK, "recover", "apply", "--dry-run", "--yes")
	checkChangesNothing(exitFailed, "reset")
	checkChangesNothing(exitOK, "reset", "--dry-run", "--yes")
	must(t, os.WriteFile(filepath.Join(dir, "raft", "peers.json"), []byte(`[{"id": "b", "address": "b"}]`), 0o600))
	checkChangesNothing(exitFailed, "recover", "apply", "--yes")
}

// Only a copy that is still inside its data directory may replace the files around it.
func TestCopyThatWasMovedElsewhereIsRecoveredInPlace(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"before-reset-1", "before-recovery-1"} {
		dir := filepath.Join(t.TempDir(), name)
		stoppedPeer(t, dir)
		code, out, stderr := call(t, nil, "recover", "apply", "--dry-run", dir)
		if code != exitOK || strings.Contains(out, "move back") {
			t.Errorf("%s: exit code %d\n%s%s", name, code, out, stderr)
		}
	}
}
