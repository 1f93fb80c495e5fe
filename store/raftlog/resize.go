package raftlog

import (
	"io/fs"
	"strings"
	"syscall"
)

// restoreResizeError returns the error of the system call if bbolt has failed to grow the file at path for lack of
// space, and otherwise err. bbolt 1.5 keeps only the text of that error. This can go once DB.grow wraps it.
func restoreResizeError(path string, err error) error {
	if err == nil {
		return nil
	}
	for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG} {
		cause := &fs.PathError{Op: "truncate", Path: path, Err: errno}
		if strings.HasSuffix(err.Error(), "file resize error: "+cause.Error()) {
			return cause
		}
	}
	return err
}
