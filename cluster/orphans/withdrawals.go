package orphans

import (
	"maps"
	"sync"
	"time"

	"github.com/lookupd/lookupd/registry"
)

// withdrawalRetention is how long a withdrawal is remembered at least.
const withdrawalRetention = time.Minute

// Withdrawals remembers which nsqds have recently unregistered a name or disconnected. The registry
// does not show that while the session of a failed peer still holds the names. Every peer keeps
// this in memory, because the failed peer may be the leader. The zero value is ready to use.
type Withdrawals struct {
	mu     sync.Mutex
	latest map[registry.ProducerID]Withdrawal
	pruned time.Time
}

// Observe must be called for each command that has changed the registry.
func (w *Withdrawals) Observe(command registry.Command) {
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

func (w *Withdrawals) recordLocked(producer registry.ProducerID, closed bool) {
	now := time.Now()
	if w.latest == nil {
		w.latest = map[registry.ProducerID]Withdrawal{}
	}
	w.latest[producer] = Withdrawal{At: now, Closed: closed}
	if now.Sub(w.pruned) > withdrawalRetention {
		w.pruned = now
		maps.DeleteFunc(w.latest, func(_ registry.ProducerID, old Withdrawal) bool {
			return now.Sub(old.At) > withdrawalRetention
		})
	}
}

// Last returns the latest withdrawal of an nsqd, or the zero value.
func (w *Withdrawals) Last(producer registry.ProducerID) Withdrawal {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latest[producer]
}
