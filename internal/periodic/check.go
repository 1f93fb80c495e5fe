package periodic

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"
)

const (
	// CheckTimeout is how long a Check may take. It is the time after which a write to the Raft log counts as hung.
	CheckTimeout = 10 * time.Second
	// stopTimeout is how long a canceled Run waits, so that only a check that hangs outlives its owner.
	stopTimeout = 500 * time.Millisecond
)

// Check gives a deadline to work that can block in the kernel for good, as on a network mount whose server is down.
// While the work is overdue, its last result is no evidence any more.
//
// Run must not be called concurrently with itself. Err may be called from any goroutine.
type Check struct {
	// Name says what the work is, such as "reading /etc/lookupd/ca.pem".
	Name string

	// abandoned is closed when the last run for which Run has stopped waiting ends.
	abandoned atomic.Pointer[chan struct{}]
}

// Run calls work in a new goroutine, and waits until it returns or is overdue. It does nothing while an earlier call of
// work is overdue, so calls never overlap, and a hung mount costs one thread.
func (c *Check) Run(ctx context.Context, log *slog.Logger, work func()) {
	if c.Err() != nil {
		return
	}
	if c.abandoned.Swap(nil) != nil {
		log.Info(c.Name + " no longer hangs")
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		work()
	}()
	select {
	case <-done:
	case <-time.After(CheckTimeout):
		c.abandoned.Store(&done)
		log.Error(c.Name+" hangs: check its disk or mount", "timeout", CheckTimeout)
	case <-ctx.Done():
		select {
		case <-done:
		case <-time.After(stopTimeout):
			c.abandoned.Store(&done)
		}
	}
}

// Err returns an error while the work is overdue.
func (c *Check) Err() error {
	done := c.abandoned.Load()
	if done == nil {
		return nil
	}
	select {
	case <-*done:
		return nil
	default:
		return fmt.Errorf("%s has hung for more than %s", c.Name, CheckTimeout)
	}
}
