package cluster

import (
	"sync"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	minLostScanInterval = 500 * time.Millisecond
	// maxScanInterval limits the age of a cached scan. A scan that was stalled once, for example because the process
	// was suspended, would otherwise stay cached for hours.
	maxScanInterval = 10 * time.Second
	scanBackoff     = 50
	maxLostGroups   = 10
)

// scanInterval returns for how long to cache a scan of the registry, so that scans take a small share of the time.
func scanInterval(took time.Duration) time.Duration { return min(scanBackoff*took, maxScanInterval) }

// lostTopics caches which topics have lost all their nsqds. Finding them scans every topic, which is too expensive to
// do for each unauthenticated status request.
type lostTopics struct {
	mu       sync.Mutex
	index    uint64 // index is the applied index at the last scan.
	nextScan time.Time
	count    int
	groups   []registry.LostTopics
}

// fill sets s.LostTopics and s.Lost. It rescans if the registry has changed and the next scan is due.
func (l *lostTopics) fill(view func(func(*store.View) error) error, s *Status) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if start := time.Now(); s.Index > l.index && start.After(l.nextScan) || l.groups == nil {
		err := view(func(v *store.View) error {
			l.index, _ = v.Applied()
			l.groups, l.count = v.LostTopics(), 0
			return nil
		})
		if err != nil {
			return err
		}
		for _, group := range l.groups {
			l.count += group.Topics
		}
		l.groups = l.groups[:min(maxLostGroups, len(l.groups))]
		l.nextScan = time.Now().Add(max(minLostScanInterval, scanInterval(time.Since(start))))
	}
	s.LostTopics, s.Lost = l.count, l.groups
	return nil
}
