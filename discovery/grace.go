package discovery

import (
	"sync"
	"time"
)

// maxGracePeriod is less than hedgeInterval and PublishTimeout, so their timers start in time to be exact.
const maxGracePeriod = hedgeInterval / 2

// gracePeriod is the time for which messages wait without timers of their own. Starting a timer often wakes a thread,
// and nearly all messages are published long before it would fire. They share one timer instead, and only those that
// are left when it fires start theirs. It is safe for concurrent use, and the zero value is ready to use.
type gracePeriod struct {
	mu    sync.Mutex
	ended chan struct{} // ended is nil unless a period is running.
}

// end returns a channel that is closed within maxGracePeriod.
func (g *gracePeriod) end() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ended == nil {
		g.ended = make(chan struct{})
		time.AfterFunc(maxGracePeriod, func() {
			g.mu.Lock()
			defer g.mu.Unlock()
			close(g.ended)
			g.ended = nil
		})
	}
	return g.ended
}
