package check

import (
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/model/reference"
	"github.com/lookupd/lookupd/test/proof/history"
)

const (
	// orphanLookback is how long before the loss of a peer a withdrawal may supersede the peer's sessions. The
	// guarantee is 3 s, counted from a check that runs every second.
	orphanLookback = int64(5 * time.Second)
	// orphanDecisionAge is how long before its commit the leader may have decided to close a session.
	orphanDecisionAge = int64(5 * time.Second)
	// orphanSettleTime is how long an nsqd has to register the names of an orphan with another peer.
	orphanSettleTime = int64(5 * time.Second)
)

// judgeOrphan checks an EndOrphan that came before the timeout. If the nsqd was still connected, another peer must
// have had newer information about it.
func (v *Verdict) judgeOrphan(l *Log, d *causes, index uint64, end registry.EndOrphan) {
	done := d.bounds.doneBy(index)
	for _, c := range d.cs.at[seating{end.Producer, end.Session.Node.Name()}] {
		if c.opened == 0 || c.opened >= index || !c.in(end.Session) || !c.Alive && c.End < done {
			continue
		}
		lost := c.Identify // The peer was not lost before this time.
		for _, op := range c.ops {
			if op.Outcome == history.OK && op.Index < index && op.Call < done-orphanDecisionAge {
				lost = op.Call
			}
		}
		if !d.superseded(l, c.holder(), lost-orphanLookback, index) {
			v.violation("index %d: EndOrphan ends %s, whose connection was alive and not superseded",
				index, describeSession(c.Session))
		}
	}
}

// superseded reports whether, from a time up to an index, the nsqd closed a session at another peer, or had one that
// held all names of the orphan, or had one and unregistered a name, or had one for long enough to register them.
func (d *causes) superseded(l *Log, orphan reference.Holder, since int64, index uint64) bool {
	others := map[registry.NodeID]int64{} // The value is the earliest time at which the session can have begun.
	isOther := func(id registry.SessionID, p registry.ProducerID) bool {
		return p == orphan.Producer && id.Node != orphan.Node
	}
	from, unregistered := uint64(0), false
	for _, c := range l.Commands {
		if c.Index > index {
			break
		}
		recent := d.bounds.doneBy(c.Index) >= since
		if !recent {
			from = c.Index
		}
		switch m := c.Command.(type) {
		case registry.OpenSession:
			_, known := others[m.Session.Node]
			if s := d.cs.byLabel[m.Producer.Version]; isOther(m.Session, m.Producer.ID()) && !known && s != nil {
				others[m.Session.Node] = s.Identify
			}
		case registry.CloseSession:
			if isOther(m.Session, m.Producer) {
				if recent {
					return true
				}
				delete(others, m.Session.Node)
			}
		case registry.EndOrphan:
			if isOther(m.Session, m.Producer) && !recent && c.Refused == nil {
				delete(others, m.Session.Node)
			}
		case registry.Unregister:
			unregistered = unregistered || recent && m.Producer == orphan.Producer
		}
	}
	var names []registry.Name
	for at := range d.held.turns {
		if at.holder == orphan && d.held.was(at, true, index-1, index-1) {
			names = append(names, at.name)
		}
	}
	for node, began := range others {
		other := reference.Holder{Producer: orphan.Producer, Node: node}
		lacks := func(name registry.Name) bool { return !d.held.was(place{other, name}, true, from, index) }
		if unregistered || d.bounds.doneBy(index)-began >= orphanSettleTime || !slices.ContainsFunc(names, lacks) {
			return true
		}
	}
	return false
}
