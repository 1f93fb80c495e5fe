package repair

import (
	"context"
	"net/http/httptrace"
	"sync/atomic"
	"time"
)

// Each request takes a file descriptor of the nsqd, which drops messages if it has none left. These limits also keep an
// nsqd with many topics from delaying the others.
const (
	maxPreparingPerNSQD  = 32
	maxCompletingPerNSQD = 8
)

// connectTimeout is how long the default repair hides an nsqd to which the leader cannot even connect, as behind a
// firewall that drops its packets. The kernel accepts a connection however busy the nsqd is.
const connectTimeout = 500 * time.Millisecond

// endpoint is what the batches of one nsqd share. It is safe for concurrent use.
type endpoint struct {
	preparing, completing semaphore
	respondedAt           atomic.Pointer[time.Time]
	firstDialAt           atomic.Pointer[time.Time]
	hasConnected          atomic.Bool
}

func newEndpoint() *endpoint {
	return &endpoint{preparing: make(semaphore, maxPreparingPerNSQD), completing: make(semaphore, maxCompletingPerNSQD)}
}

// isResponding reports whether the leader has recently read one of the nsqd's topics.
func (e *endpoint) isResponding() bool {
	at := e.respondedAt.Load()
	return at != nil && time.Since(*at) < hideTimeout
}

// traceDials returns a context whose HTTP requests inform isUnreachable.
func (e *endpoint) traceDials(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		ConnectStart: func(_, _ string) { e.firstDialAt.CompareAndSwap(nil, new(time.Now())) },
		GotConn:      func(httptrace.GotConnInfo) { e.hasConnected.Store(true) },
	})
}

// isUnreachable reports whether the leader has dialed the nsqd for connectTimeout without getting a connection.
func (e *endpoint) isUnreachable() bool {
	at := e.firstDialAt.Load()
	return at != nil && time.Since(*at) >= connectTimeout && !e.hasConnected.Load()
}
