package discovery

import (
	"maps"
	"time"
)

// drainLifetime is how long a drain is remembered for an nsqd that lookupd has stopped listing. A drain survives a
// restart, but most drained nsqds never return, and their addresses must not pile up.
const drainLifetime = 24 * time.Hour

// knownDrains has the addresses of the draining nsqds, each with the time at which a list has last shown that.
type knownDrains map[string]time.Time

// update applies a list that shows drains.
func (d knownDrains) update(list List, now time.Time) {
	for _, n := range list.NSQDs {
		if n.Draining {
			d[n.Address] = now
		} else {
			delete(d, n.Address)
		}
	}
	maps.DeleteFunc(d, func(_ string, shown time.Time) bool { return now.Sub(shown) > drainLifetime })
}

// mark adds the known drains to a list that cannot show them.
func (d knownDrains) mark(list List) {
	for i, n := range list.NSQDs {
		_, list.NSQDs[i].Draining = d[n.Address]
	}
}
