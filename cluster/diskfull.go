package cluster

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"sync"
	"syscall"
	"time"
)

// diskRetryInterval is how often a write to a full disk is retried.
const diskRetryInterval = time.Second

// diskWaiter blocks the writes of Raft and of the state machine while the disk is full. To Raft
// this looks like a paused process, so nothing has to be rebuilt when space becomes available.
type diskWaiter struct {
	log  *slog.Logger
	full *condition // Holds while at least one write is blocked.

	mu      sync.Mutex
	blocked int
}

// retry runs a bbolt transaction until it no longer fails for lack of space, or ctx is done.
func (w *diskWaiter) retry(ctx context.Context, transaction func() error) error {
	err := transaction()
	if !isOutOfSpace(err) {
		return err
	}
	w.block(err)
	for isOutOfSpace(err) {
		select {
		case <-ctx.Done():
			return err
		case <-time.After(diskRetryInterval):
			err = transaction()
		}
	}
	w.unblock()
	return err
}

func (w *diskWaiter) block(cause error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.blocked++; w.blocked == 1 {
		w.full.set(errDiskFull, 0)
		w.log.Error("disk is full: leaving Raft and serving stale responses until there is space", "err", cause)
	}
}

func (w *diskWaiter) unblock() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.blocked--; w.blocked == 0 {
		w.full.clear()
		w.log.Info("disk has space again: rejoining Raft")
	}
}

// isOutOfSpace reports whether writing or growing a file failed for lack of space. A failed fsync does
// not count: the kernel may have dropped the dirty pages, so a retry could succeed without storing them.
func isOutOfSpace(err error) bool {
	failed, ok := errors.AsType[*fs.PathError](err)
	return ok && (failed.Op == "write" || failed.Op == "truncate") &&
		(errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EFBIG))
}
