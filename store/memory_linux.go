package store

import (
	"os"

	"golang.org/x/sys/unix"
)

// MemoryFile returns an empty file that is in no directory: a container may have none that
// lookupd can write to, and the disk may be full.
func MemoryFile() (*os.File, error) {
	fd, err := unix.MemfdCreate("lookupd", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "lookupd"), nil
}
