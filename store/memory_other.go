//go:build !linux

package store

import "os"

// MemoryFile is for trying lookupd out on other systems: the file is on a disk.
func MemoryFile() (*os.File, error) {
	file, err := os.CreateTemp("", "")
	if err != nil {
		return nil, err
	}
	return file, os.Remove(file.Name())
}
