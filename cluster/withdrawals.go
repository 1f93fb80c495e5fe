package cluster

import (
	"maps"
	"sync"
	"time"

	"github.com/lookupd/lookupd/cluster/orphans"
	"github.com/lookupd/lookupd/registry"
)

// withdrawalRetention is how long a withdrawal is remembered at least.
const withdrawalRetention = time.Minute

// withdrawals remembers which nsqds have recently unregistered a name or disconnected. The registry
// does not show that while the session of a failed peer still holds the names. Every peer keeps
// this in memory, because the failed peer may be the leader. The zero value is ready to use.
type withdrawals struct {
	mu     sync.Mutex
	latest map[registry.ProducerID]orphans.Withdrawal
	pruned time.Time
}

// observe is called for each command that has changed the registry.
func (w *withdrawals) observe(command registry.Command) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch c := command.(type) {
	case registry.OpenSession:
		delete(w.latest, c.Producer.ID()) // The nsqd has reconnected or moved to another peer.
	case registry.Unregister:
		w.recordLocked(c.Producer, false)
	case registry.CloseSession:
		w.recordLocked(c.Producer, true)
	}
}

func (w *withdrawals) recordLocked(producer registry.ProducerID, closed bool) {
	now := time.Now()
	if w.latest == nil {
		w.latest = map[registry.ProducerID]orphans.Withdrawal{}
	}
	w.latest[producer] = orphans.Withdrawal{At: now, Closed: closed}
	if now.Sub(w.pruned) > withdrawalRetention {
		w.pruned = now
		maps.DeleteFunc(w.latest, func(_ registry.ProducerID, old orphans.Withdrawal) bool {
			return now.Sub(old.At) > withdrawalRetention
		})
	}
}

// last returns the latest withdrawal of an nsqd, or the zero value.
func (w *withdrawals) last(producer registry.ProducerID) orphans.Withdrawal {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latest[producer]
}
