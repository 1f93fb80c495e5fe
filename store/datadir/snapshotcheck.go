package datadir

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// minFreeInodes covers the files of a snapshot, and of the state that is restored from it.
	minFreeInodes = 16
	// snapshotFailureTTL is longer than the time between two attempts to take a snapshot.
	snapshotFailureTTL = 2 * time.Minute
)

// snapshotFailure is a snapshot that has exceeded a limit which cannot be queried.
type snapshotFailure struct {
	err error
	at  time.Time
}

// noteSnapshotError remembers err if it says that a quota or a maximum file size is exceeded.
func (d *Dir) noteSnapshotError(err error) {
	for _, limit := range []error{syscall.EDQUOT, syscall.EFBIG} {
		if errors.Is(err, limit) {
			d.snapshotFailure.Store(&snapshotFailure{limit, time.Now()})
		}
	}
}

// cause returns the error of the system call without its path.
func cause(err error) error {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno
	}
	return err
}

// CheckSnapshot returns why a snapshot of the given size could not be written, or nil if it knows of no reason. It
// does not look at free bytes, which FreeDisk reports.
//
// Querying a quota takes privileges. CheckWrite detects one that is used up, and one that is merely too small shows
// only once a snapshot has failed.
func (d *Dir) CheckSnapshot(size int64) error {
	path, pinned := d.named(raftDir, snapshotsDir), d.Path(raftDir, snapshotsDir)
	if err := unix.Access(pinned, unix.W_OK|unix.X_OK); err != nil {
		return fmt.Errorf("%s is not writable: %w", path, err)
	}
	var stat unix.Statfs_t
	// A file system without a fixed number of inodes reports a total of 0.
	if unix.Statfs(pinned, &stat) == nil && stat.Files > 0 && stat.Ffree < minFreeInodes {
		return fmt.Errorf("the file system of %s has only %d free inodes", path, stat.Ffree)
	}
	var limit unix.Rlimit
	if needed := uint64(size) + spareDisk; unix.Getrlimit(unix.RLIMIT_FSIZE, &limit) == nil && limit.Cur < needed {
		return fmt.Errorf("the file size limit (ulimit -f) is %d bytes, but %d are needed", limit.Cur, needed)
	}
	if failure := d.snapshotFailure.Load(); failure != nil && time.Since(failure.at) < snapshotFailureTTL {
		return fmt.Errorf("the latest snapshot in %s has failed: %w", path, failure.err)
	}
	return nil
}
