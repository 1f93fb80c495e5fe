package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// ErrWriteFailed means that a real write to the data directory has failed.
var ErrWriteFailed = errors.New("a test write failed")

// CheckWrite writes one block where the data directory at path has or would have its snapshots, and waits for the disk.
// Only that reveals an exhausted quota, or a file system that an error has stopped. It leaves no file behind.
func CheckWrite(path string) error {
	return dirError(path, probe(nearestExisting(filepath.Join(path, raftDir, snapshotsDir))))
}

// IsDiskFull reports whether err is that of a test write which has found no space.
func IsDiskFull(err error) bool {
	return errors.Is(err, ErrWriteFailed) && errors.Is(err, syscall.ENOSPC)
}

// nearestExisting returns path, or else the directory in which a start would begin to create it.
func nearestExisting(path string) string {
	_, err := os.Stat(path)
	if parent := filepath.Dir(path); errors.Is(err, fs.ErrNotExist) && parent != path {
		return nearestExisting(parent)
	}
	return path
}

func probe(dir string) error {
	file, err := createProbe(dir)
	if err == nil {
		_, err = file.Write(make([]byte, 4096))
		err = errors.Join(err, file.Sync(), file.Close())
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrWriteFailed, cause(err))
	}
	return nil
}

// createProbe returns a new file in dir that is gone once it is closed.
func createProbe(dir string) (*os.File, error) {
	file, err := createUnnamed(dir)
	if err == nil {
		return file, nil
	}
	// Not every file system or sandbox allows a file without a name, and a peer needs none.
	if file, err = os.CreateTemp(dir, ".lookupd-write-test-"); err != nil {
		return nil, err
	}
	if err := os.Remove(file.Name()); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}
