package status

import (
	"sync"
	"time"
)

const (
	// maxScanInterval limits the age of a cached scan. A scan that was stalled once, for example because the process
	// was suspended, would otherwise stay cached for hours.
	maxScanInterval = 10 * time.Second
	// scanBackoff is how many times its own duration a scan stays cached, so that scans take a small share of the time.
	scanBackoff = 50
)

// scanCache holds the result of a scan of the registry, which is too expensive to repeat for each unauthenticated
// status request. It is safe for concurrent use.
type scanCache[T any] struct {
	minInterval time.Duration

	mu       sync.Mutex
	version  uint64
	nextScan time.Time
	result   T
}

// get returns the cached result. It scans first if there is none, or if version has grown and the next scan is due.
func (c *scanCache[T]) get(version uint64, scan func() T) T {
	c.mu.Lock()
	defer c.mu.Unlock()
	if start := time.Now(); c.nextScan.IsZero() || version > c.version && !start.Before(c.nextScan) {
		c.version, c.result = version, scan()
		c.nextScan = time.Now().Add(min(max(scanBackoff*time.Since(start), c.minInterval), maxScanInterval))
	}
	return c.result
}
