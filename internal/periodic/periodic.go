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
