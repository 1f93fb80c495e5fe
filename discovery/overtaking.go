package discovery

import (
	"sync"
	"time"

	"github.com/lookupd/lookupd/discovery/internal/nsqconn"
)

// quickDeliveryLifetime is how long a quick delivery is remembered in preference to smaller ones. It is short enough
// that a smaller one can still overtake a message with the default timeout before that has passed.
const quickDeliveryLifetime = PublishTimeout / 2

// quickDelivery remembers the largest message that has lately been published within hedgeInterval. If that has
// overtaken a slow upload, the slow link is that of one nsqd and not the publisher's own, so a copy can help.
// It is safe for concurrent use, and the zero value is ready to use.
type quickDelivery struct {
	mu    sync.Mutex
	size  int
	began time.Time
}

// notePublished must be called when an nsqd has taken the message of a delivery.
func (q *quickDelivery) notePublished(d *delivery) {
	size := len(d.message.command)
	if size < nsqconn.LargeSize || time.Since(d.began) >= hedgeInterval {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	hasExpired := d.began.Sub(q.began) >= quickDeliveryLifetime
	if size >= q.size || hasExpired {
		q.size, q.began = size, d.began
	}
}

// hasOvertaken reports whether the quick delivery began after d, and had at least half of its size. A much smaller
// message would also be quick on a link that is too slow for d.
func (q *quickDelivery) hasOvertaken(d *delivery) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.began.After(d.began) && 2*q.size >= len(d.message.command)
}
