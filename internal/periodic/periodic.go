// Package periodic runs a function at a fixed interval.
package periodic

import (
	"context"
	"time"
)

// Run calls task once per interval until ctx is canceled. The first call happens after one interval.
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
