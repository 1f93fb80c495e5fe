package httpapi

import (
	"context"
	"sync/atomic"
	"time"
)

// timeoutPrecision is how much earlier than asked a sharedTimeout may end.
const timeoutPrecision = 10 * time.Millisecond

// sharedTimeout gives one context to all requests that begin at almost the same time, which saves a timer for each.
// It is safe for concurrent use.
type sharedTimeout struct {
	duration time.Duration
	latest   atomic.Pointer[timeoutContext]
}

type timeoutContext struct {
	context.Context
	began  time.Time
	cancel context.CancelFunc // Nobody calls cancel, because no request knows whether it is the last one.
}

// begin returns a context that ends after the duration.
func (s *sharedTimeout) begin() context.Context {
	ctx := s.latest.Load()
	if ctx == nil || time.Since(ctx.began) >= timeoutPrecision {
		ctx = &timeoutContext{began: time.Now()}
		ctx.Context, ctx.cancel = context.WithTimeout(context.Background(), s.duration)
		s.latest.Store(ctx)
	}
	return ctx.Context
}
