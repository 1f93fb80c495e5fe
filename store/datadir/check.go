package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lookupd/lookupd/store/raftlog"
)

// Check returns the error with which a start would refuse the data directory at path, as far as the identity and the
// types and permissions of the files show. It changes nothing, and a peer may be running there. CheckWrite and
// CheckContents do the parts that cost more.
//
// A start calls Check too, so it must not refuse what the rest of a start could work with.
func Check(path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	d := &Dir{path: path}
	if err := d.checkDirectory(); err != nil {
		return ignoreMissing(err)
	}
	id, _, err := d.LoadIdentity()
	if err != nil {
		return err
	}
	return cmp.Or(
		dirError(path, checkWritable(path)), d.checkFile(lockFile), d.checkFile(identityFile+tempSuffix),
		d.checkSubdir(raftDir), d.checkFile(raftDir, logFile), d.checkLogExists(id),
		d.checkSubdir(raftDir, snapshotsDir), d.checkSnapshotsUsable(), d.checkRemovable(stateDir),
	)
}

// CheckContents reads the whole log of a peer that does not run, and returns the error of a start if that does not fit
// the identity and the snapshots. It changes nothing.
func CheckContents(path string) error {
	d := &Dir{path: path}
	id, _, err := d.LoadIdentity()
	if err != nil {
		return err
	}
	log, err := d.checkLog()
	if err != nil && !errors.Is(err, errTornLog) {
		return err
	}
	snapshots, _, err := d.readSnapshots()
	if ignoreMissing(err) != nil {
		return dirError(path, err)
	}
	var newest raftlog.Position
	if len(snapshots) > 0 {
		newest = raftlog.Position{Term: snapshots[0].Term, Index: snapshots[0].Index}
	}
	return dirError(path, checkLogOf(id, log, newest))
}

// CheckUnlocked returns ErrLocked if a process still uses the data directory at path after wait.
func CheckUnlocked(path string, wait time.Duration) error {
	file, err := lock(filepath.Join(path, lockFile), os.O_RDONLY|syscall.O_NONBLOCK, syscall.LOCK_SH, wait)
	switch {
	case err == nil:
		return file.Close()
	case errors.Is(err, ErrLocked):
		return dirError(path, err)
	}
	return nil // Check reports a lock file that cannot be opened.
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// checkDirectory refuses what lookupd must not use at all, not even to reset it.
func (d *Dir) checkDirectory() error {
	info, err := os.Stat(d.path)
	switch {
	case err != nil:
		return dirError(d.path, err)
	case !info.IsDir():
		return fmt.Errorf("%s: %w", d.path, ErrNotDirectory)
	case info.Mode()&0o002 != 0:
		return fmt.Errorf("%s: %w (mode %04o; chmod 0700 would do)", d.path, ErrOpenToOthers, info.Mode().Perm())
	}
	return d.refuseForeignFiles()
}

// checkWritable returns an error unless this process can list a directory and create files in it. Asking is cheap, but
// can overlook an ACL on an old kernel, so a refusal counts only if the real operations fail too.
func checkWritable(dir string) error {
	if unix.Faccessat(unix.AT_FDCWD, dir, unix.R_OK|unix.W_OK|unix.X_OK, unix.AT_EACCESS) == nil {
		return nil
	}
	if _, err := os.ReadDir(dir); err != nil {
		return cause(err)
	}
	file, err := createProbe(dir)
	if err != nil {
		return cause(err)
	}
	return file.Close()
}

// checkFile opens a file for writing as a start does, if it exists.
func (d *Dir) checkFile(elem ...string) error {
	file, err := openFile(d.Path(elem...), os.O_RDWR, 0)
	if err == nil {
		err = file.Close()
	}
	return dirError(d.named(elem...), ignoreMissing(err))
}

// checkSubdir refuses anything but a readable directory, if it exists.
func (d *Dir) checkSubdir(elem ...string) error {
	path := d.named(elem...)
	info, err := os.Lstat(d.Path(elem...))
	switch {
	case err != nil:
		return dirError(path, ignoreMissing(err))
	case info.Mode()&fs.ModeSymlink != 0:
		return fmt.Errorf("%s: %w", path, ErrSymlink)
	case !info.IsDir():
		return fmt.Errorf("%s: %w", path, ErrNotDirectory)
	}
	dir, err := os.Open(d.Path(elem...))
	if err == nil {
		err = dir.Close()
	}
	return dirError(path, err)
}

// checkLogExists returns ErrLogMissing if raft has run under id, and its log is missing or empty.
func (d *Dir) checkLogExists(id Identity) error {
	info, err := os.Lstat(d.Path(raftDir, logFile))
	isMissing := errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0
	if isMissing && id.Epoch > 0 {
		return dirError(d.named(raftDir, logFile), ErrLogMissing)
	}
	return nil
}

// checkSnapshotsUsable covers the directory of the snapshots, and those in it that a start deletes or moves aside: the
// unfinished ones, and those that it cannot read.
func (d *Dir) checkSnapshotsUsable() error {
	finished, unfinished, err := d.snapshotDirs()
	if err != nil {
		return nil // It is missing, or checkSubdir reports the error.
	}
	if err := checkWritable(d.Path(raftDir, snapshotsDir)); err != nil {
		return dirError(d.named(raftDir, snapshotsDir), err)
	}
	for _, name := range unfinished {
		if err := d.checkRemovable(raftDir, snapshotsDir, name); err != nil {
			return err
		}
	}
	raftErr := d.checkRemovable(raftDir) // They are moved to a new directory there.
	for _, name := range finished {
		err := cmp.Or(raftErr, d.checkRemovable(raftDir, snapshotsDir, name))
		if err == nil {
			continue
		}
		if _, unreadable := d.readMeta(name); unreadable != nil {
			return err
		}
	}
	return nil
}

// checkRemovable returns an error for a directory whose files this process cannot delete.
func (d *Dir) checkRemovable(elem ...string) error {
	path := d.Path(elem...)
	info, err := os.Lstat(path)
	if err != nil || !info.IsDir() {
		return nil
	}
	if err = checkWritable(path); ignoreMissing(err) == nil {
		return nil
	}
	if entries, unreadable := os.ReadDir(path); unreadable == nil && len(entries) == 0 {
		return nil
	}
	return dirError(d.named(elem...), err)
}
