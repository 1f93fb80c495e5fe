package check

import (
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/model/reference"
	"github.com/lookupd/lookupd/test/proof/history"
)

// asked wants every command of the log to have a cause among what clients asked for,
// and each cause to have no more commands than it can; and every live session to be
// left alone.
func (v *Verdict) asked(h *history.History, l *Log, cs *connections, held *timeline) {
	writes := map[write]int{}
	for _, op := range h.Ops {
		if op.Session == 0 && !op.Kind.Reads() && op.Outcome != history.Failed {
			writes[write{op.Peer, commandOf(op)}]++
		}
	}
	d := newCauses(h, cs, held)
	open := map[reference.Holder]registry.SessionID{}
	// A peer that announces its nsqd again may revive a session that the leader has closed. It then replaces it.
	orphaned := map[registry.SessionID]bool{}
	for _, c := range l.Commands {
		if said, ok := declaration(c.Command); ok {
			if why := d.wrong(c, said); why != "" {
				v.violation("index %d: %v of %v by %s at %s: %s", c.Index, said.kind, said.name, said.producer, said.id, why)
			}
			continue
		}
		switch m := c.Command.(type) {
		case registry.CreateTopic, registry.DeleteTopic, registry.CreateChannel, registry.DeleteChannel, registry.Tombstone:
			w := write{c.Origin.Name(), m}
			if writes[w]--; writes[w] < 0 {
				v.violation("index %d: %T %v from %s: nobody asked for it, or not so often", c.Index, m, m, c.Origin)
			}
		case registry.OpenSession:
			holder := reference.Holder{Producer: m.Producer.ID(), Node: m.Session.Node}
			s := cs.byHost[m.Producer.Hostname]
			if open[holder] == m.Session && s != nil && s.Identify <= d.bounds.doneBy(c.Index) {
				continue // nothing is opened: the peer says again what an nsqd said of itself
			}
			switch {
			case s == nil || s.Identify > d.bounds.doneBy(c.Index):
				v.violation("index %d: %v is opened for %s, of which no nsqd spoke", c.Index, m.Session, m.Producer.Hostname)
			case orphaned[open[holder]]:
			case s.id != m.Session && open[holder].Seq > 0 && s.in(open[holder]) && !cs.cameAndWent(s, c.Index, d.bounds.doneBy(c.Index)):
				v.violation("index %d: %v is opened for %s, which has %v open", c.Index, m.Session, m.Producer.Hostname, open[holder])
			}
			if c.Refused == nil {
				open[holder] = m.Session
				d.opened[holder] = c.Index
			}
		case registry.CloseSession:
			v.ended(cs, m.Session, m.Producer, c)
			delete(open, reference.Holder{Producer: m.Producer, Node: m.Session.Node})
		case registry.EndOrphan: // the leader cannot tell a lost peer from one that is cut off
			orphaned[m.Session] = true
			if !l.OrphansEnd {
				v.judgeOrphan(l, d, c.Index, m)
			}
			delete(open, reference.Holder{Producer: m.Producer, Node: m.Session.Node})
		}
	}
	v.stayed(h, l, cs, d)
}

type write struct {
	peer    string
	command registry.Command
}

func (v *Verdict) ended(cs *connections, id registry.SessionID, p registry.ProducerID, c Command) {
	for _, s := range cs.at[seating{p, id.Node.Name()}] {
		if s.Alive && s.opened > 0 && s.opened < c.Index && s.in(id) {
			v.violation("index %d: %T ends %s, whose connection was alive to the end of the round", c.Index, c.Command, describeSession(s.Session))
		}
	}
}

func describeSession(s *history.Session) string {
	return s.Hostname + " of " + string(s.Producer) + " at " + s.Peer
}

// causes are what a peer may propose a REGISTER or UNREGISTER for. It compares a name
// with the registry, and proposes the difference, once for each change that nsqd
// asked for, once after it has opened a session, and once when it removes what nsqd
// has not declared. It answers OK when all that was to be compared before is done.
type causes struct {
	cs     *connections
	held   *timeline
	bounds bounds
	opened map[reference.Holder]uint64 // index of the latest OpenSession
	used   map[cause]bool
	last   map[place]uint64 // index of the latest UNREGISTER
}

type cause struct {
	op     *history.Op // nil: the OpenSession itself
	opened uint64      // index of the OpenSession before: a refused command is sent again after the next
	place  place
	lister *connection // If set, the cause is that this connection's /stats lists the name.
}

func newCauses(h *history.History, cs *connections, held *timeline) *causes {
	return &causes{
		cs: cs, held: held, bounds: newBounds(h),
		opened: map[reference.Holder]uint64{}, used: map[cause]bool{}, last: map[place]uint64{},
	}
}

// wrong says what is wrong about a REGISTER or UNREGISTER in the log, "" if nothing is.
func (d *causes) wrong(c Command, said declared) string {
	at := place{reference.Holder{Producer: said.producer, Node: said.id.Node}, said.name}
	by, list := d.bounds.doneBy(c.Index), d.cs.of(said.producer, said.id, c.Index)
	before := d.last[at]
	if said.kind == history.Unregister {
		d.last[at] = c.Index
	}
	may := false
	for _, s := range list {
		may = may || s.mayDeclare(said.name, s.lists(said.name), c.Index, by)
		if said.kind == history.Unregister && c.Refused == nil && d.cs.declares(s, said.name, c.Index, by) {
			return "it was declared at that time by " + s.Hostname
		}
	}
	// A sweep that is under way may also do what nsqd has just asked for. The peer then
	// does that again, if it does not know yet what it has committed.
	sweeps := said.kind == history.Unregister && d.held.was(at, true, before, c.Index-1)
	switch {
	case said.kind == history.Register && !may:
		return "nobody had declared it at that time"
	case sweeps && sweepDue(list, by), d.take(c.Index, by, at, list), said.kind == history.Unregister && d.takeOver(by, at):
		return ""
	case said.kind == history.Register && d.takeInitial(by, at, list):
		return ""
	case sweeps:
		return "removed before nsqd had time to declare it"
	}
	return "nobody asked for it, or not so often"
}

// take uses up a cause for a command about a name, if there is one.
func (d *causes) take(index uint64, by int64, at place, list []*connection) bool {
	renewed := cause{opened: d.opened[at.holder], place: at}
	known, renews := false, renewed.opened > 0 && !d.used[renewed]
	for _, s := range list {
		for _, op := range s.topics[at.name.Topic] {
			if op.Call > by || !concerns(op.Kind, nameOf(op), at.name) {
				continue
			}
			known = known || op.Kind == history.Register
			because := cause{op: op, opened: renewed.opened, place: at}
			if !mayShortcut(op) && d.cs.settled[op] >= index && !d.used[because] {
				d.used[because] = true
				return true
			}
		}
		for _, op := range s.ops {
			if synchronizes(op) && op.Index > renewed.opened && op.Index < index {
				renews = false
			}
		}
	}
	if renews = renews && known; renews {
		d.used[renewed] = true
	}
	return renews
}

// takeOver uses up an UNREGISTER that could not be committed while its connection lasted: the peer makes
// the change later, also if nsqd has connected again by then.
func (d *causes) takeOver(by int64, at place) bool {
	for _, s := range d.cs.at[seating{at.holder.Producer, at.holder.Node.Name()}] {
		for _, op := range s.topics[at.name.Topic] {
			because := cause{op: op, place: at}
			if op.Unavailable && op.Kind == history.Unregister && op.Call <= by && concerns(op.Kind, nameOf(op), at.name) && !d.used[because] {
				d.used[because] = true
				return true
			}
		}
	}
	return false
}

// stayed looks at the connections that were alive to the end, all being healed: what
// was declared last must have been done, whatever the answer was. A deletion over HTTP
// may have followed, but not an OpenSession, after which all is declared anew.
func (v *Verdict) stayed(h *history.History, l *Log, cs *connections, d *causes) {
	floors := h.Floors(0)
	for _, s := range cs.byHost {
		if !s.Alive {
			continue
		}
		if s.opened == 0 {
			v.violation("%s: its session was never opened", describeSession(s.Session))
			continue
		}
		last := map[registry.Name]*history.Op{}
		for _, op := range s.ops {
			for name := range last {
				if concerns(op.Kind, nameOf(op), name) {
					last[name] = op
				}
			}
			last[nameOf(op)] = op
			if op.Kind == history.Register {
				last[registry.Name{Topic: op.Topic}] = op
			}
		}
		for name, op := range last {
			from, registered := floors[op], op.Kind == history.Register
			if registered {
				from = max(from, d.opened[s.holder()])
			}
			if !d.held.was(place{s.holder(), name}, registered, from, l.Last) && (registered || !cs.shared(s, name, l.Last)) {
				v.violation("%s: its connection stayed, and for %v it was never done after index %d", describe(op), name, from)
			}
		}
		if !s.Swept {
			continue
		}
		for at, turns := range d.held.turns {
			if at.holder != s.holder() || !turns[len(turns)-1].held {
				continue
			}
			if op := last[at.name]; (op == nil || op.Kind == history.Unregister) && !cs.shared(s, at.name, l.Last) {
				v.violation("%s: its peer holds %v to the end, which it does not declare", describeSession(s.Session), at.name)
			}
		}
	}
}
