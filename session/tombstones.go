package session

import (
	"time"

	"github.com/lookupd/lookupd/registry"
)

// A tombstone is spent once its nsqd has unregistered the topic. The registry drops it when the last peer gives up the
// topic, but that never happens if one peer registers the topic again before another has withdrawn it. So the REGISTER
// ends it. The UNREGISTER would be too early: lookups would return the nsqd until all peers have caught up.

// withdrawalDelay is how long healthy peers may take to commit an UNREGISTER.
const withdrawalDelay = 2 * lazyDelay

// withdrawnTopic is a topic that the nsqd has unregistered, and has not registered again.
type withdrawnTopic struct {
	at           time.Time
	tombstonedAt uint64 // tombstonedAt is the log index of the tombstone that the UNREGISTER found, or 0.
}

// markSpentTombstoneLocked makes the queued REGISTER of a withdrawn topic, which arrived at a log index, end the
// tombstone of the previous registration.
func (s *session) markSpentTombstoneLocked(topic string, index uint64) {
	w, found := s.withdrawn[topic]
	if !found {
		return
	}
	delete(s.withdrawn, topic)
	name := registry.Name{Topic: topic}
	ch := s.next.changes[name]
	// The previous registration can be tombstoned until all peers have committed the UNREGISTER. A later tombstone is
	// meant for the new registration, which may have reached another peer long before this one.
	ch.spentUpTo = w.tombstonedAt
	if time.Since(w.at) < withdrawalDelay {
		ch.spentUpTo = index
	}
	s.next.changes[name] = ch
}

// expireWithdrawnLocked forgets the withdrawn topics that can have no spent tombstone.
func (s *session) expireWithdrawnLocked(now time.Time) {
	for topic, w := range s.withdrawn {
		lifetime := s.m.cfg.InactiveTimeout // By then, no peer holds the previous registration any longer.
		if w.tombstonedAt == 0 {
			lifetime = min(lifetime, withdrawalDelay)
		}
		if now.Sub(w.at) > lifetime {
			delete(s.withdrawn, topic)
		}
	}
}

// endSpentTombstones adds the commands that end the tombstones of the topics that nsqd has created again.
func (p *plan) endSpentTombstones(names []plannedName) {
	for _, n := range names {
		if n.action.isForDeclared() && n.tombstonedAt != 0 && n.tombstonedAt <= n.spentUpTo {
			p.add(registry.EndTombstone{Topic: n.Topic, Producer: p.producer, SetAt: n.tombstonedAt})
		}
	}
}
