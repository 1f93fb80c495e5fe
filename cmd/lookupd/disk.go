package main

import (
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"

	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
)

// confirmingChecks is how many checks in a row must find the same problem in the data directory. An operator may
// rename a file or directory and put it back, and Raft replaces snapshots during a check.
const confirmingChecks = 3

// checkDisk runs in one goroutine, once per diskCheckInterval.
func (d *daemon) checkDisk() {
	found := d.dir.Maintain(d.log.Logger)
	// The peer exits only for a directory that has other data. In all other cases, it may have the last copy.
	switch confirmed := d.data.observe(found); {
	case errors.Is(confirmed, datadir.ErrReplaced) && !d.stopping.Load():
		d.onFatal(confirmed)
	case errors.Is(confirmed, datadir.ErrSnapshotLost):
		d.node.RequestSnapshot()
	}
	var size int64
	err := d.node.View(func(v *store.View) error {
		size = v.FileSize()
		return nil
	})
	if err != nil { // View fails only during shutdown.
		return
	}
	d.pressure.measureDisk(size)
	if errors.Is(found, store.ErrLogDeleted) || errors.Is(found, datadir.ErrSnapshotLost) {
		d.pressure.diskProblem.Store(nil) // Neither free space nor rejecting new names brings the files back.
	} else {
		d.pressure.checkSnapshot(d.dir, size, d.rehearsal.PreflightErr())
	}
}

// dataWatch confirms what datadir.Maintain finds, and logs each change.
type dataWatch struct {
	log      *slog.Logger
	dataPath string
	problem  atomic.Value // problem holds the confirmed problem as a string.

	// Only observe uses these.
	latest  string
	repeats int
}

// Problem says why a restart would not find the peer's data, or returns "".
func (w *dataWatch) Problem() string {
	problem, _ := w.problem.Load().(string)
	return problem
}

// observe takes the result of a check, and returns it if it is confirmed.
func (w *dataWatch) observe(err error) error {
	switch {
	case errors.Is(err, datadir.ErrUnknown):
		w.log.Debug("the state of the data directory is not known", "err", err) // The rehearsal fails too.
		return nil
	case err == nil:
		if w.Problem() != "" {
			w.log.Info("the data directory is intact again")
		}
		w.latest, w.repeats = "", 0
		w.problem.Store("")
		return nil
	}
	if problem := datadir.Unpin(err.Error(), w.dataPath); problem != w.latest {
		w.latest, w.repeats = problem, 0
	}
	if w.repeats++; w.repeats < confirmingChecks {
		return nil
	}
	if w.problem.Swap(w.latest) != w.latest && !errors.Is(err, datadir.ErrReplaced) {
		w.log.Error("this peer keeps serving, but do not restart it yet", "err", err)
		w.log.Error("next: " + strings.ReplaceAll(dataAdvice(err), "DIR", w.dataPath))
	}
	return err
}

// dataAdvice says what to do about a finding of datadir.Maintain.
func dataAdvice(err error) string {
	const backup = "save a backup now with 'lookupctl snapshot save FILE'. "
	switch {
	case errors.Is(err, store.ErrLogDeleted):
		return backup + "If the log was only moved, move it back. Otherwise stop this peer, run 'lookupctl reset " +
			"DIR' if any files are left, and start it with -join=<other peers>. It gets its data back from a quorum " +
			"of intact peers. Without one, stop and reset all peers before you start any, " +
			"and then run 'lookupctl snapshot restore FILE'"
	case errors.Is(err, datadir.ErrDisplaced):
		return backup + "Then undo the move, mount or unmount, so that DIR is this peer's directory again. " +
			"To keep the new DIR instead, stop this peer and copy the files of its directory there"
	case errors.Is(err, datadir.ErrIdentityChanged):
		return "delete node.json in DIR while this peer runs, and it writes its own again"
	case errors.Is(err, datadir.ErrSnapshotAdded):
		return "move that snapshot out of DIR. To restore a backup, run 'lookupctl snapshot restore FILE'"
	case errors.Is(err, datadir.ErrSnapshotLost):
		return "wait until this peer has written a new snapshot, and keep other programs from changing files in DIR"
	}
	return backup + "Then make DIR writable for lookupd"
}
