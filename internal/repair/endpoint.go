package repair

import (
	"sync/atomic"
	"time"
)

// Each request takes a file descriptor of the nsqd, which drops messages if it has none left. These limits also keep an
// nsqd with many topics from delaying the others.
const (
	maxPreparingPerNSQD  = 32
	maxCompletingPerNSQD = 8
)

// endpoint is what the batches of one nsqd share. It is safe for concurrent use.
type endpoint struct {
	preparing, completing semaphore
	respondedAt           atomic.Pointer[time.Time]
}

func newEndpoint() *endpoint {
	return &endpoint{preparing: make(semaphore, maxPreparingPerNSQD), completing: make(semaphore, maxCompletingPerNSQD)}
}

// isResponding reports whether the leader has recently read one of the nsqd's topics.
func (e *endpoint) isResponding() bool {
	at := e.respondedAt.Load()
	return at != nil && time.Since(*at) < hideTimeout
}
