package discovery

import (
	"sync"
	"time"

	"github.com/lookupd/lookupd/discovery/internal/nsqconn"
)

// overtakingFactor is how many times faster a later message must be to have overtaken a slow one. TCP does not divide a
// full link evenly, so smaller factors are common among uploads that share the publisher's own link. A larger one would
// leave no time for the copy of a large message on a moderately fast link.
const overtakingFactor = 20

// latestDelivery remembers the large message that began last among those that have been published. If that has
// overtaken a slow upload, the slow link is that of one nsqd and not the publisher's own, so a copy can help.
// It is safe for concurrent use, and the zero value is ready to use.
type latestDelivery struct {
	mu    sync.Mutex
	began time.Time
	took  time.Duration
	size  int
}

// notePublished must be called when an nsqd has taken the message of a delivery.
func (l *latestDelivery) notePublished(d *delivery) {
	size := len(d.message.command)
	if size < nsqconn.LargeSize {
		return // The time of a small message says nothing about the bandwidth.
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if d.began.After(l.began) {
		l.began, l.took, l.size = d.began, time.Since(d.began), size
	}
}

// hasOvertaken reports whether the latest delivery began after d, and was so fast that at its pace, d could have been
// published overtakingFactor times by now.
func (l *latestDelivery) hasOvertaken(d *delivery) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.began.After(d.began) {
		return false
	}
	relativeSize := float64(len(d.message.command)) / float64(l.size)
	timeForCopy := time.Duration(relativeSize * float64(l.took))
	return timeForCopy <= time.Since(d.began)/overtakingFactor
}

// compresses reports whether the config asks for compression. The sizes of two messages then do not say how many bytes
// each puts on the link, so a fast one is no evidence of a faster link.
func (p *pool) compresses() bool { return p.config.Deflate || p.config.Snappy }
