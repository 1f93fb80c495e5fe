package cluster

import (
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/store"
)

// repairStatus caches the channel gaps and the pauses. There are usually none, and a scan is then almost free. If there
// are thousands, unauthenticated status requests must not cause a scan each.
type repairStatus struct {
	mu       sync.Mutex
	nextScan time.Time
	summary  api.ChannelRepair
}

// fill sets s.ChannelRepair. It also rescans a registry that has not changed, because the summary depends on the time.
func (r *repairStatus) fill(view func(func(*store.View) error) error, s *Status) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !time.Now().Before(r.nextScan) {
		err := view(func(v *store.View) error {
			start := time.Now()
			r.summary = health.SummarizeRepairs(v, start)
			r.nextScan = time.Now().Add(scanInterval(time.Since(start)))
			return nil
		})
		if err != nil {
			return err
		}
	}
	s.ChannelRepair = r.summary
	return nil
}
