package check

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/model/reference"
	"github.com/lookupd/lookupd/test/proof/history"
)

const (
	// sweepAfter is how long after an IDENTIFY or REGISTER a peer waits before it
	// removes what its nsqd has not declared.
	sweepAfter = int64(5 * time.Second)
	// refusedWithin: E_UNAVAILABLE came within the second that nsqd waits.
	refusedWithin = int64(time.Second)
)

// connection is one of an nsqd's, with what the log tells of it. Several of one nsqd
// at one peer may live at the same time: the peer holds what any of them declared.
type connection struct {
	*history.Session
	id     registry.SessionID // the session that was open when it had its first OK, else the first opened for it
	opened uint64             // index of that, 0 if there was none
	ended  uint64             // the index at which it had surely ended, 0 if none tells
	ops    []*history.Op      // its changes, in order
	topics map[string][]*history.Op
}

// connections are those of a round.
type connections struct {
	byHost map[string]*connection
	at     map[seating][]*connection
	// settled has, for each change, the index by which its peer had done all that the
	// change gives cause for: a peer answers OK after that, and in order.
	settled map[*history.Op]uint64
}

type seating struct {
	producer registry.ProducerID
	peer     string // its name
}

func newConnections(h *history.History, l *Log) *connections {
	cs := &connections{byHost: map[string]*connection{}, at: map[seating][]*connection{}, settled: map[*history.Op]uint64{}}
	for _, s := range h.Sessions {
		c := &connection{Session: s, topics: map[string][]*history.Op{}}
		cs.byHost[s.Hostname] = c
		at := seating{s.Producer, s.Peer}
		cs.at[at] = append(cs.at[at], c)
	}
	for _, op := range h.Ops { // by call
		if op.Session != 0 {
			c := cs.byHost[h.Sessions[op.Session-1].Hostname]
			c.ops = append(c.ops, op)
			c.topics[op.Topic] = append(c.topics[op.Topic], op)
		}
	}
	for _, c := range cs.byHost {
		by := uint64(math.MaxUint64)
		for _, op := range slices.Backward(c.ops) {
			if synchronizes(op) {
				by = op.Index
			}
			cs.settled[op] = by
		}
	}
	cs.open(l)
	for _, c := range l.Commands {
		switch m := c.Command.(type) {
		case registry.OpenSession:
			for _, other := range cs.at[seating{m.Producer.ID(), m.Session.Node.Name()}] {
				if other.openBefore(c.Index) && !other.in(m.Session) {
					other.ended = c.Index // with its process
				}
			}
		case registry.CloseSession: // the last connection has ended
			for _, s := range cs.at[seating{m.Producer, m.Session.Node.Name()}] {
				if s.openBefore(c.Index) && s.in(m.Session) {
					s.ended = c.Index
				}
			}
		}
	}
	return cs
}

// open finds the session of each connection. Where two of an nsqd begin at once, one
// OpenSession serves both and names only the later.
func (cs *connections) open(l *Log) {
	named := map[*connection]bool{}
	for _, c := range l.Commands {
		m, opens := c.Command.(registry.OpenSession)
		if !opens {
			continue
		}
		for _, s := range cs.at[seating{m.Producer.ID(), m.Session.Node.Name()}] {
			first := slices.IndexFunc(s.ops, func(op *history.Op) bool { return op.Outcome == history.OK })
			before := first >= 0 && c.Index <= s.ops[first].Index
			names := m.Producer.Hostname == s.Hostname
			if !named[s] && (before || names && s.opened == 0) {
				s.id, s.opened = m.Session, c.Index
			}
			named[s] = named[s] || names
		}
	}
}

// cameAndWent reports whether another connection of the nsqd may be why its session is
// opened again: it had gone when the peer did that, so the OpenSession names s.
func (cs *connections) cameAndWent(s *connection, index uint64, by int64) bool {
	for _, other := range cs.at[seating{s.Producer, s.Peer}] {
		if other != s && other.opened == 0 && other.Identify <= by {
			other.opened = index
			return true
		}
	}
	return false
}

// openBefore reports whether the connection's session was open before an index, and
// had not ended.
func (c *connection) openBefore(index uint64) bool {
	return c.opened > 0 && c.opened < index && c.ended == 0
}

// in reports whether the connection was to the process that gave out id.
func (c *connection) in(id registry.SessionID) bool {
	return c.id.Node == id.Node && c.id.Epoch == id.Epoch
}

func (c *connection) holder() reference.Holder {
	return reference.Holder{Producer: c.Producer, Node: c.id.Node}
}

// of returns the connections that may have had a part in what the session id
// proposed for the entry at an index.
func (cs *connections) of(p registry.ProducerID, id registry.SessionID, index uint64) (list []*connection) {
	for _, c := range cs.at[seating{p, id.Node.Name()}] {
		if (c.opened == 0 || c.in(id)) && (c.ended == 0 || c.ended >= index) {
			list = append(list, c)
		}
	}
	return list
}

// concerns reports whether a REGISTER or UNREGISTER of said is one of name, too: a
// channel is registered with its topic, and a topic is withdrawn with its channels.
func concerns(kind history.Kind, said, name registry.Name) bool {
	if kind == history.Register {
		return said.Topic == name.Topic && (name.Channel == "" || name.Channel == said.Channel)
	}
	return said.Topic == name.Topic && (said.Channel == "" || name.Channel == said.Channel)
}

func nameOf(op *history.Op) registry.Name { return registry.Name{Topic: op.Topic, Channel: op.Channel} }

// mayDeclare reports whether the peer may have taken the name for declared when it
// proposed the entry at an index, which had taken effect at by. A predicted name
// counts as declared from the start of the connection.
func (c *connection) mayDeclare(name registry.Name, predicted bool, index uint64, by int64) bool {
	may := predicted
	for _, op := range c.topics[name.Topic] {
		switch {
		case op.Call > by:
			return may
		case !concerns(op.Kind, nameOf(op), name):
		case op.Kind == history.Register:
			may = true
		case op.Outcome == history.OK && op.Index < index:
			may = false
		}
	}
	return may
}

// declares reports whether the peer must have taken the name for declared then.
func (cs *connections) declares(c *connection, name registry.Name, index uint64, by int64) (declares bool) {
	for _, op := range c.topics[name.Topic] {
		switch {
		case op.Call > by:
			return declares && by <= c.End
		case !concerns(op.Kind, nameOf(op), name):
		case op.Kind == history.Unregister:
			declares = false
		case op.Outcome == history.OK && cs.settled[op] < index:
			declares = true
		}
	}
	return declares && by <= c.End
}

// shared reports whether an older connection of the nsqd, which the peer may not
// have known to have ended, may have declared the name. An UNREGISTER on another one
// leaves it then.
func (cs *connections) shared(c *connection, name registry.Name, index uint64) bool {
	return slices.ContainsFunc(cs.of(c.Producer, c.id, index), func(other *connection) bool {
		return other.Number < c.Number && other.mayDeclare(name, false, index, history.Forever)
	})
}

// sweepDue reports whether, by a moment, a peer can have removed what the nsqd of
// these connections had not declared.
func sweepDue(list []*connection, by int64) bool {
	type declaring struct{ from, to int64 } // the peer heard it between
	var all []declaring
	delay := sweepAfter
	for _, c := range list {
		if c.Listed != nil {
			delay = quietPeriod
		}
		identified := int64(history.Forever)
		if len(c.ops) > 0 {
			identified = c.ops[0].Call
		}
		all = append(all, declaring{c.Identify, identified})
		for _, op := range c.ops {
			switch {
			case op.Kind != history.Register:
			case op.Unavailable:
				all = append(all, declaring{op.Call, op.Call + refusedWithin})
			default:
				all = append(all, declaring{op.Call, op.Return})
			}
		}
	}
	slices.SortFunc(all, func(a, b declaring) int { return cmp.Compare(a.from, b.from) })
	for i, d := range all {
		until := by
		if i+1 < len(all) {
			until = min(until, all[i+1].to)
		}
		if until-d.from >= delay {
			return true
		}
	}
	return false
}

// timeline says when each peer held what for whom, by the reference.
type timeline struct {
	turns  map[place][]turn
	topics map[string][]place
}

type place struct {
	holder reference.Holder
	name   registry.Name
}

// turn is the index from which a name was held, or not held any more.
type turn struct {
	index uint64
	held  bool
}

func newTimeline() *timeline {
	return &timeline{turns: map[place][]turn{}, topics: map[string][]place{}}
}

// note compares with the registry what a command can have changed.
func (t *timeline) note(r *reference.Registry, c Command) {
	var places []place
	ofSession := func(id registry.SessionID, p registry.ProducerID) {
		h := reference.Holder{Producer: p, Node: id.Node}
		for _, name := range r.Held(h) {
			places = append(places, place{h, name})
		}
		for at := range t.turns {
			if at.holder == h {
				places = append(places, at)
			}
		}
	}
	switch m := c.Command.(type) {
	case registry.OpenSession:
		ofSession(m.Session, m.Producer.ID())
	case registry.CloseSession:
		ofSession(m.Session, m.Producer)
	case registry.EndOrphan:
		ofSession(m.Session, m.Producer)
	case registry.Register:
		h := reference.Holder{Producer: m.Producer, Node: m.Session.Node}
		places = []place{{h, registry.Name{Topic: m.Topic}}, {h, registry.Name{Topic: m.Topic, Channel: m.Channel}}}
	case registry.Unregister:
		places = slices.Clone(t.topics[m.Topic])
	case registry.DeleteTopic:
		places = slices.Clone(t.topics[m.Topic])
	case registry.DeleteChannel:
		places = slices.Clone(t.topics[m.Topic])
	}
	for _, at := range places {
		turns := t.turns[at]
		held := r.Names[at.name][at.holder]
		if was := len(turns) > 0 && turns[len(turns)-1].held; was == held {
			continue
		}
		if len(turns) == 0 {
			t.topics[at.name.Topic] = append(t.topics[at.name.Topic], at)
		}
		t.turns[at] = append(turns, turn{c.Index, held})
	}
}

// was reports whether a name was held, or not held, at any index of a range.
func (t *timeline) was(at place, held bool, from, to uint64) bool {
	before := false
	for _, turn := range t.turns[at] {
		switch {
		case turn.index <= from:
			before = turn.held
		case turn.index <= to && turn.held == held:
			return true
		}
	}
	return before == held
}
