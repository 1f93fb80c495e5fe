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

// contactTimeout is how long the default repair hides an nsqd that responds to nothing or refuses the leader, as with a
// firewall or required client certificates. Lookups of the topic wait meanwhile, which delays their consumers.
const contactTimeout = 500 * time.Millisecond

// endpoint is what the batches of one nsqd share. It is safe for concurrent use.
type endpoint struct {
	preparing, completing semaphore
	respondedAt           atomic.Pointer[time.Time]
	firstRequestAt        atomic.Pointer[time.Time]
	hasContact            atomic.Bool // hasContact is set once any request has got a response.
}

func newEndpoint() *endpoint {
	return &endpoint{preparing: make(semaphore, maxPreparingPerNSQD), completing: make(semaphore, maxCompletingPerNSQD)}
}

// isResponding reports whether the leader has recently read one of the nsqd's topics.
func (e *endpoint) isResponding() bool {
	at := e.respondedAt.Load()
	return at != nil && time.Since(*at) < hideTimeout
}

// traceContact returns a context whose HTTP requests inform isOutOfReach.
func (e *endpoint) traceContact(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn:              func(string) { e.firstRequestAt.CompareAndSwap(nil, new(time.Now())) },
		GotFirstResponseByte: func() { e.hasContact.Store(true) },
	})
}

// isOutOfReach reports whether contactTimeout has passed, and either the nsqd has not responded at all or an attempt
// has failed.
func (e *endpoint) isOutOfReach(hasFailed bool) bool {
	at := e.firstRequestAt.Load()
	return at != nil && time.Since(*at) >= contactTimeout && (hasFailed || !e.hasContact.Load())
}
