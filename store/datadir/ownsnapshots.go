package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/store/raftlog"
)

// ownSnapshots remembers the snapshots that this process has verified or written, so that Maintain can tell whether a
// restart would use the same one.
type ownSnapshots struct {
	mu     sync.Mutex // It is never held during I/O.
	latest snapshotFiles
	store  *raft.FileSnapshotStore // store has the latest snapshot.
	// end is the highest position of a snapshot that was verified or begun.
	end raftlog.Position
}

// snapshotFiles describes the files of a snapshot. It is zero if there is none.
type snapshotFiles struct {
	name          string
	meta, content fileVersion
}

// fileVersion changes whenever a file is written. It is zero for a file that is missing or unreadable.
type fileVersion struct{ size, modified int64 }

// isAfter orders snapshots as raft does.
func isAfter(a, b raftlog.Position) bool {
	return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Index, b.Index)) > 0
}

func (o *ownSnapshots) extendTo(end raftlog.Position) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if isAfter(end, o.end) {
		o.end = end
	}
}

func (d *Dir) rememberSnapshot(store *raft.FileSnapshotStore, name string, end raftlog.Position) {
	files, _ := d.describeSnapshot(name) // After an error, the next check reads the snapshot.
	d.snapshots.extendTo(end)
	d.snapshots.mu.Lock()
	defer d.snapshots.mu.Unlock()
	d.snapshots.latest, d.snapshots.store = files, store
}

func (d *Dir) describeSnapshot(name string) (snapshotFiles, error) {
	meta, metaErr := versionOf(d.Path(raftDir, snapshotsDir, name, metaFile))
	content, contentErr := versionOf(d.Path(raftDir, snapshotsDir, name, contentFile))
	return snapshotFiles{name, meta, content}, errors.Join(metaErr, contentErr)
}

func versionOf(path string) (fileVersion, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return fileVersion{}, nil
	}
	if err != nil {
		return fileVersion{}, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return fileVersion{}, err
	}
	return fileVersion{info.Size(), info.ModTime().UnixNano()}, nil
}

// checkSnapshots returns an error unless the newest snapshot is the peer's own, and intact. It reads the content
// only if a file has changed.
func (d *Dir) checkSnapshots() error {
	names, _, _ := d.snapshotDirs() // Check reports a directory that cannot be read.
	d.snapshots.mu.Lock()
	latest, store, end := d.snapshots.latest, d.snapshots.store, d.snapshots.end
	d.snapshots.mu.Unlock()
	for _, name := range names {
		if at, _, ok := parseSnapshotName(name); ok && isAfter(at, end) {
			return fmt.Errorf("%s: %w", d.named(raftDir, snapshotsDir, name), ErrSnapshotAdded)
		}
	}
	if latest.name == "" {
		return nil
	}
	now, err := d.describeSnapshot(latest.name)
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrUnknown, err)
	case now == latest:
		return nil
	case !d.isIntact(store, now):
		return fmt.Errorf("%s: %w", d.named(raftDir, snapshotsDir, latest.name), ErrSnapshotLost)
	}
	d.snapshots.mu.Lock()
	defer d.snapshots.mu.Unlock()
	if d.snapshots.latest == latest {
		d.snapshots.latest = now
	}
	return nil
}

// isIntact verifies the checksums of a snapshot, as a start does.
func (d *Dir) isIntact(store *raft.FileSnapshotStore, files snapshotFiles) bool {
	if _, err := d.readMeta(files.name); err != nil || files.content == (fileVersion{}) {
		return false
	}
	_, content, err := store.Open(files.name)
	return err == nil && content.Close() == nil
}
