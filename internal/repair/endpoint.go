package repair

import (
	"context"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"
)

// Each request takes a file descriptor of the nsqd, which drops messages if it has none left. These limits also keep an
// nsqd with many topics from delaying the others.
const (
	maxPreparingPerNSQD  = 32
	maxCompletingPerNSQD = 8
)

// contactTimeout is how long the default repair hides an nsqd that responds to nothing or refuses the leader, as with a
// firewall or required client certificates. Lookups of the topic wait meanwhile, which delays their consumers.
const contactTimeout = 500 * time.Millisecond

// endpoint is what the batches of one nsqd share. It is safe for concurrent use.
type endpoint struct {
	preparing, completing semaphore
	respondedAt           atomic.Pointer[time.Time]

	mu          sync.Mutex
	contactAt   time.Time // contactAt is when the latest traced response arrived.
	silentSince time.Time // silentSince is when the first traced request after that was sent, or zero if none was.
}

func newEndpoint() *endpoint {
	return &endpoint{preparing: make(semaphore, maxPreparingPerNSQD), completing: make(semaphore, maxCompletingPerNSQD)}
}

// isResponding reports whether the leader has recently read one of the nsqd's topics.
func (e *endpoint) isResponding() bool {
	at := e.respondedAt.Load()
	return at != nil && time.Since(*at) < hideTimeout
}

// traceContact returns a context whose HTTP requests inform isSilent.
func (e *endpoint) traceContact(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) {
			e.mu.Lock()
			defer e.mu.Unlock()
			if e.silentSince.IsZero() {
				e.silentSince = time.Now()
			}
		},
		GotFirstResponseByte: func() {
			e.mu.Lock()
			defer e.mu.Unlock()
			e.contactAt = time.Now()
			e.silentSince = time.Time{}
		},
	})
}

// isSilent reports whether the nsqd has not responded since a given time, although a request was sent at least
// contactTimeout ago.
func (e *endpoint) isSilent(since time.Time) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.contactAt.Before(since) && !e.silentSince.IsZero() && time.Since(e.silentSince) >= contactTimeout
}
