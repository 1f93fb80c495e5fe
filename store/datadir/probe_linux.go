package datadir

import (
	"os"

	"golang.org/x/sys/unix"
)

// createUnnamed creates a file in dir that has no name, so that not even a crash leaves it behind.
func createUnnamed(dir string) (*os.File, error) {
	return os.OpenFile(dir, os.O_WRONLY|unix.O_TMPFILE, fileMode)
}
