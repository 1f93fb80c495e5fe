package cluster

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestDiskWaiterRetriesOnlyWritesThatLackSpace(t *testing.T) {
	writeError := func(errno syscall.Errno) error { return &fs.PathError{Op: "write", Err: errno} }
	for name, tt := range map[string]struct {
		err      error
		failures int
		want     error
	}{
		"full disk":      {writeError(syscall.ENOSPC), 3, nil},
		"quota":          {writeError(syscall.EDQUOT), 3, nil},
		"file size":      {writeError(syscall.EFBIG), 3, nil},
		"resize":         {&fs.PathError{Op: "truncate", Err: syscall.ENOSPC}, 3, nil},
		"I/O error":      {writeError(syscall.EIO), 1, syscall.EIO},
		"fdatasync":      {syscall.ENOSPC, 1, syscall.ENOSPC},
		"fsync":          {&fs.PathError{Op: "sync", Err: syscall.ENOSPC}, 1, syscall.ENOSPC},
		"until shutdown": {writeError(syscall.ENOSPC), 1000, syscall.ENOSPC},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			w, attempts := &diskWaiter{log: slog.New(slog.DiscardHandler), full: &condition{}}, 0
			err := w.retry(ctx, func() error {
				if full := w.full.err() != nil; full != (attempts > 0) {
					t.Errorf("%s: full = %v in attempt %d", name, full, attempts)
				}
				if attempts++; attempts <= tt.failures {
					return tt.err
				}
				return nil
			})
			if !errors.Is(err, tt.want) || err == nil && w.full.err() != nil {
				t.Errorf("%s: retry() = %v, want %v; condition: %v", name, err, tt.want, w.full.err())
			}
		})
	}
}
