package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"

	"github.com/lookupd/lookupd/store"
)

// Maintain returns these errors, and store.ErrLogDeleted. After each, a restart would not open the data that the peer
// has now.
var (
	// ErrDisplaced means that the directory is intact, but that its name leads elsewhere.
	ErrDisplaced = errors.New("the data directory has been moved, unmounted or hidden by a mount, " +
		"so a restart would not find this peer's data")
	// ErrReplaced is like ErrDisplaced, but the name leads to other data of a peer, and an exit destroys neither.
	ErrReplaced = errors.New("the data directory has been replaced by one with other data")
	// ErrIdentityChanged means that somebody else has written the identity file.
	ErrIdentityChanged = errors.New("the peer's identity has been overwritten, so a restart may fail")
	// ErrSnapshotLost lasts until the next snapshot.
	ErrSnapshotLost = errors.New("the latest snapshot has been deleted or damaged, so a restart may fail")
	// ErrSnapshotAdded means that a restart would prefer a snapshot that this peer has not written.
	ErrSnapshotAdded = errors.New("this snapshot is not the peer's own, so a restart may fail")
)

// ErrUnknown means that Maintain could not examine the directory, which proves nothing about it.
var ErrUnknown = errors.New("cannot examine the data directory")

// Maintain returns nil if a restart would find this peer's data. It restores a deleted identity and state directory,
// and writes nothing otherwise. Call it regularly while the log is open.
func (d *Dir) Maintain(log *slog.Logger) error {
	if err := d.checkLogInPlace(); err != nil {
		return err
	}
	if err := d.checkName(); err != nil {
		return err
	}
	if !exists(d.Path(stateDir)) { // The next snapshot from the leader is loaded there.
		_ = os.Mkdir(d.Path(stateDir), dirMode) // A start does not need it, and the next call tries again.
	}
	if err := d.maintainIdentity(log); err != nil {
		return err
	}
	if log := d.log.Load(); log != nil {
		log.Recheck()
	}
	return d.checkSnapshots()
}

// IsAt reports whether path leads to this directory.
func (d *Dir) IsAt(path string) bool {
	same, _ := leadsTo(path, func() (os.FileInfo, error) { return os.Stat(d.Path()) })
	return same
}

// checkLogInPlace returns store.ErrLogDeleted if the directory no longer contains the open log.
func (d *Dir) checkLogInPlace() error {
	log := d.log.Load()
	if log == nil {
		return nil
	}
	switch same, err := leadsTo(d.Path(raftDir, logFile), log.Stat); {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrUnknown, err)
	case !same:
		return fmt.Errorf("%s: %w", d.named(raftDir, logFile), store.ErrLogDeleted)
	}
	return nil
}

// CheckMayWrite returns store.ErrLogDeleted while a restart would lose whatever the peer writes. It then writes no file
// by name: the pin does not help, because somebody may be copying other data into the same directory.
func (d *Dir) CheckMayWrite() error {
	if err := d.checkLogInPlace(); errors.Is(err, store.ErrLogDeleted) {
		return err
	}
	return nil
}

// checkName returns an error unless the directory's name still leads to it.
func (d *Dir) checkName() error {
	p := d.pin.Load()
	if p == nil {
		return nil // The log has been looked up by that name.
	}
	switch same, err := leadsTo(d.path, p.file.Stat); {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrUnknown, err)
	case same:
		return nil
	case Used(d.path) && exists(d.named(raftDir, logFile)) && p.isMounted() && !p.isAt(d.path):
		// The last condition covers a directory that has just been put back.
		return fmt.Errorf("%s: %w", d.path, ErrReplaced)
	}
	return fmt.Errorf("%s: %w", d.path, ErrDisplaced)
}

// maintainIdentity writes the identity again if it is missing. That file changes so rarely that cleaners of old files
// delete it. It leaves other content alone, which may be the beginning of a restore.
func (d *Dir) maintainIdentity(log *slog.Logger) error {
	d.identityMu.Lock()
	defer d.identityMu.Unlock()
	saved := d.identity
	if saved == nil {
		return nil
	}
	var found Identity
	switch err := d.load(identityFile, &found); {
	case errors.Is(err, fs.ErrNotExist):
		if err := d.save(identityFile, saved); err != nil {
			return fmt.Errorf("%s has been deleted, so a restart fails: %w", d.named(identityFile), err)
		}
		log.Warn("this peer's identity was deleted, and has been written again: keep other programs from deleting "+
			"files in the data directory", "path", d.named(identityFile))
	case err != nil && !errors.Is(err, store.ErrDamaged) && !errors.Is(err, store.ErrNewerFormat):
		return fmt.Errorf("%w: %w", ErrUnknown, err)
	case found.NodeID != saved.NodeID || found.Epoch != saved.Epoch || found.ClusterID != saved.ClusterID:
		return fmt.Errorf("%s: %w", d.named(identityFile), ErrIdentityChanged)
	}
	return nil
}
