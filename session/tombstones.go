package session

import (
	"time"

	"github.com/lookupd/lookupd/registry"
)

// spentTombstone is a tombstone whose nsqd has unregistered the topic since. The registry drops it when the last peer
// gives up the topic, but that never happens if one peer registers the topic again before another has withdrawn it.
// Ending it at the UNREGISTER would be too early: lookups would return the nsqd until all peers have caught up.
type spentTombstone struct {
	setAt uint64
	since time.Time
}

// endTombstonesLocked adds the commands that end the spent tombstones of the topics that nsqd has created again.
func (s *session) endTombstonesLocked(p *plan, names []nameState) {
	for _, n := range names {
		if t, found := s.spentTombstones[n.Topic]; found && n.Channel == "" && n.declared && !n.replay {
			p.commands = append(p.commands, registry.EndTombstone{Topic: n.Topic, Producer: s.producer, SetAt: t.setAt})
			delete(s.spentTombstones, n.Topic)
		}
	}
}
