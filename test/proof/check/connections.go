package check

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/model/reference"
	"github.com/lookupd/lookupd/test/proof/history"
)

const (
	// sessionFormat is the first cluster format that records deletions, and in which a new session adopts nothing.
	sessionFormat = 5
	// pendingFormat is the first cluster format in which a delete reaches a channel whose REGISTER is still queued.
	pendingFormat = 7
	// quietPeriod without a REGISTER ends the initial registration. This repeats the documented guarantee, so that a
	// change in package session cannot weaken the check.
	quietPeriod = int64(1500 * time.Millisecond)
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
	// announced is set if an OpenSession is known to be due to this connection.
	announced  bool
	reverified bool // reverified is set once its session has been reopened with the nsqd's start time.
}

// connections are those of a round.
type connections struct {
	byLabel    map[string]*connection
	at         map[seating][]*connection
	registered map[peerName][]register
	channels   map[string][]registry.Name // channels has the registered names of each topic.
	deadlines  *deadlines
	floors     map[*history.Op]uint64
	// settled has, for each change, the index by which its peer must have processed it: that of the connection's next
	// OK, or the change's deadline. Only a REGISTER that has met a delete may be committed later.
	settled map[*history.Op]uint64
	// suspect has the REGISTERs of a name that was deleted since the previous change on their connection had arrived.
	// Their client may have given up before that delete, so the peer first waits a retransmission timeout.
	suspect map[*history.Op]bool
	// retries has how often a peer may propose a REGISTER again, because deletes have overtaken it.
	retries map[*history.Op]int
}

type peerName struct {
	peer string
	name registry.Name
}

type seating struct {
	producer registry.ProducerID
	peer     string // its name
}

func newConnections(h *history.History, l *Log, dels *deletions) *connections {
	cs := &connections{
		byLabel: map[string]*connection{}, at: map[seating][]*connection{},
		registered: map[peerName][]register{}, channels: map[string][]registry.Name{},
		deadlines: newDeadlines(h, l), floors: h.Floors(), settled: map[*history.Op]uint64{},
		suspect: map[*history.Op]bool{}, retries: map[*history.Op]int{},
	}
	for _, s := range h.Sessions {
		c := &connection{Session: s, topics: map[string][]*history.Op{}}
		cs.byLabel[s.Label] = c
		at := seating{s.Producer, s.Peer}
		cs.at[at] = append(cs.at[at], c)
	}
	for _, op := range h.Ops { // by call
		if op.Session != 0 {
			c := cs.byLabel[h.Sessions[op.Session-1].Label]
			c.ops = append(c.ops, op)
			c.topics[op.Topic] = append(c.topics[op.Topic], op)
			if op.Kind == history.Register {
				for _, name := range namesOf([]*history.Op{op}) {
					at := peerName{op.Peer, name}
					cs.registered[at] = append(cs.registered[at], register{op, c})
					if name.Channel != "" && !slices.Contains(cs.channels[op.Topic], name) {
						cs.channels[op.Topic] = append(cs.channels[op.Topic], name)
					}
				}
			}
		}
	}
	for _, c := range cs.byLabel {
		by := uint64(never)
		for _, op := range slices.Backward(c.ops) {
			if op.Outcome == history.OK {
				by = op.Index
			}
			if op.Kind == history.Register {
				previous, arrived := l.Arrived[AnswerKey{c.Label, op.N - 1}], l.Arrived[AnswerKey{c.Label, op.N}]
				cs.suspect[op] = dels.between(nameOf(op), previous, op.Index)
				cs.retries[op] = dels.overtaking(op, previous, arrived)
			}
			switch {
			case !op.Queued:
				cs.settled[op] = by
			case cs.suspect[op]: // Later changes do not wait for it.
				cs.settled[op] = cs.deadlines.of(c, op, cs.floors[op])
			default:
				cs.settled[op] = min(by, cs.deadlines.of(c, op, cs.floors[op]))
			}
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
				// An nsqd's connection that a newer one has replaced counts again if a late command arrives on it.
				if s.openBefore(c.Index) && s.in(m.Session) && (!s.IsNSQD || !s.Abandoned) {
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
	for _, c := range l.Commands {
		m, opens := c.Command.(registry.OpenSession)
		if !opens {
			continue
		}
		for _, s := range cs.at[seating{m.Producer.ID(), m.Session.Node.Name()}] {
			first := slices.IndexFunc(s.ops, func(op *history.Op) bool { return op.Outcome == history.OK })
			before := first >= 0 && c.Index <= s.ops[first].Index
			names := m.Producer.Version == s.Label
			if !s.announced && (before || names && s.opened == 0) {
				s.id, s.opened = m.Session, c.Index
			}
			s.announced = s.announced || names
		}
	}
	// A connection that has neither an OK nor an OpenSession of its own is in the last session, if it has stayed.
	for _, c := range slices.Backward(l.Commands) {
		if m, opens := c.Command.(registry.OpenSession); opens {
			for _, s := range cs.at[seating{m.Producer.ID(), m.Session.Node.Name()}] {
				if s.Alive && s.opened == 0 && s.IsNSQD {
					s.id, s.opened = m.Session, c.Index
				}
			}
		}
	}
}

// takeReopening uses up a cause for opening the session of s again although its IDENTIFY data has not changed. Another
// connection may have come and gone, or the verification of an nsqd may have ended after its session was opened.
func (cs *connections) takeReopening(s *connection, by int64) bool {
	for _, other := range cs.at[seating{s.Producer, s.Peer}] {
		if other != s && !other.announced && other.Identify <= by {
			other.announced = true
			return true
		}
	}
	for _, other := range cs.at[seating{s.Producer, s.Peer}] {
		if other.IsNSQD && !other.IsFirewalled && !other.reverified && other.Identify <= by {
			other.reverified = true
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

// register is a REGISTER with its connection.
type register struct {
	*history.Op
	by *connection
}

// registers returns the REGISTERs of a name that were sent to a peer up to a time, in order.
func (cs *connections) registers(peer string, name registry.Name, by int64) []register {
	all := cs.registered[peerName{peer, name}]
	return all[:sort.Search(len(all), func(i int) bool { return all[i].Call > by })]
}

func isDurable(name registry.Name) bool {
	return !registry.IsEphemeral(cmp.Or(name.Channel, name.Topic))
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
// proposed the entry at an index, which had taken effect at by.
func (cs *connections) mayDeclare(c *connection, name registry.Name, index uint64, by int64) (may bool) {
	for _, op := range c.topics[name.Topic] {
		switch {
		case op.Call > by:
			return may
		case !concerns(op.Kind, nameOf(op), name):
		case op.Kind == history.Register:
			may = true
		case cs.settled[op] < index:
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
		case cs.settled[op] < index:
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
		return other.Number < c.Number && cs.mayDeclare(other, name, index, history.Forever)
	})
}

// isRegistering reports whether the peer knew the connection before an index, and its initial registration cannot have
// been over at by.
func (c *connection) isRegistering(index uint64, by int64) bool {
	if c.opened == 0 || c.opened >= index || by > c.End || c.Established != 0 && c.Established <= by {
		return false
	}
	quietSince := c.Identify
	for _, op := range c.ops {
		if op.Kind == history.Register && op.RepliedBefore(min(by, quietSince+quietPeriod)) {
			quietSince = op.Call
		}
	}
	return by-quietSince < quietPeriod
}

// sweepDue reports whether, in the entry at an index that had taken effect at by, a peer can have removed what the nsqd
// of these connections had not declared.
func sweepDue(list []*connection, index uint64, by int64) bool {
	isRegistering := func(c *connection) bool { return c.isRegistering(index, by) }
	return len(list) > 0 && !slices.ContainsFunc(list, isRegistering)
}
