// Package periodic runs background tasks at a fixed interval.
package periodic

import (
	"context"
	"time"
)

// Run calls task once per interval until ctx is done. The first call comes after one interval.
// Calls never overlap: ticks are dropped while the task is running.
func Run(ctx context.Context, interval time.Duration, task func(context.Context)) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			task(ctx)
		}
	}
}

// Sleep blocks until d has passed or ctx is done, and reports whether ctx is still active.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
