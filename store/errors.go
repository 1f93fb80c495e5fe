package store

import (
	"errors"
	"fmt"
)

// What can be wrong with what lookupd keeps on disk. Packages datadir, raftlog and
// fsm wrap one of these, so that the daemon can choose its exit code and the next
// step that it suggests. An error that wraps neither (a full disk, an I/O error) may
// be gone at the next start.
var (
	// ErrRefused: the data is sound, but not for this process to use.
	ErrRefused = errors.New("data directory refused")
	// ErrDamaged: what is on disk is not what was written.
	ErrDamaged = errors.New("data is damaged")
	// ErrLogDeleted means that only the running process still has the Raft log.
	ErrLogDeleted = errors.New("the raft log has been deleted or replaced, so a restart loses this peer's data")
	// ErrDiskLow: what was to be written does not fit on the disk, or would fill it.
	ErrDiskLow = errors.New("too little free disk space")
	// ErrNewerFormat is an ErrRefused.
	ErrNewerFormat = fmt.Errorf("%w: written by a newer version", ErrRefused)
)

// OldLayoutError: an early build wrote it, in a layout that no other build reads. It may be
// whole, and the only copy.
type OldLayoutError struct{}

func (OldLayoutError) Error() string {
	return "written by an early build of lookupd, commit b65b787, in a layout that this build does not read. To keep the data, " +
		"start that build with them beside a new cluster, and run 'lookupctl migrate': see docs/migrate.md"
}

// Unwrap makes it a refusal: the data are not damaged.
func (OldLayoutError) Unwrap() error { return ErrRefused }
