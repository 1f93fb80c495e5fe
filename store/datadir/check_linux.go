package datadir

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// writeUnnamed writes one block to a file in dir that has no name, so that not even a crash leaves it behind.
func writeUnnamed(dir string) error {
	file, err := os.OpenFile(dir, os.O_WRONLY|unix.O_TMPFILE, fileMode)
	if err != nil {
		return err
	}
	_, err = file.Write(make([]byte, 4096))
	return errors.Join(err, file.Close())
}
