package cluster

import (
	"sync"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	minLostScanInterval = 500 * time.Millisecond
	lostScanBackoff     = 50 // The interval between scans is at least this many times the duration of one.
	maxLostGroups       = 10
)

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
		l.nextScan = start.Add(max(minLostScanInterval, lostScanBackoff*time.Since(start)))
	}
	s.LostTopics, s.Lost = l.count, l.groups
	return nil
}
