package check

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/model/reference"
	"github.com/lookupd/lookupd/test/proof/history"
)

// asked wants every command of the log to have a cause among what clients asked for,
// and each cause to have no more commands than it can; and every live session to be
// left alone.
func (v *Verdict) asked(h *history.History, l *Log, d *causes) {
	cs, writes := d.cs, newWrites(h)
	open := map[reference.Holder]registry.SessionID{}
	// A session may be opened again if the registry has lost it, or has had the IDENTIFY data of another connection.
	lost, announced := map[registry.SessionID]bool{}, map[reference.Holder]string{}
	for _, c := range l.Commands {
		if said, ok := declaration(c.Command); ok {
			if why := d.wrong(c, said); why != "" {
				v.violation("index %d: %v of %v by %s at %s: %s%s",
					c.Index, said.kind, said.name, said.producer, said.id, why, d.evidence(l, c, said))
			}
			continue
		}
		for _, id := range c.closes {
			lost[id] = true
		}
		switch m := c.plain().(type) {
		case registry.CreateTopic, registry.RelistTopic, registry.DeleteTopic, registry.CreateChannel,
			registry.DeleteChannel, registry.DeletePendingChannel, registry.Tombstone:
			if !writes.take(c) && !d.takeAbandoned(c) {
				v.violation("index %d: %T %v from %s: nobody asked for it, or not so often", c.Index, m, m, c.Origin)
			}
		case registry.OpenSession:
			holder := reference.Holder{Producer: m.Producer.ID(), Node: m.Session.Node}
			label, by, previous := m.Producer.Version, d.bounds.doneBy(c.Index), open[holder]
			switch s := cs.byLabel[label]; {
			case s == nil || s.Identify > by:
				v.violation("index %d: %v is opened for %s, of which no nsqd spoke", c.Index, m.Session, label)
			case previous == m.Session, previous.Epoch != m.Session.Epoch, lost[previous], announced[holder] != label:
			case !cs.takeReopening(s, by):
				v.violation("index %d: %v is opened for %s, which has %v open", c.Index, m.Session, label, previous)
			}
			if c.Refused != nil {
				continue
			}
			maps.DeleteFunc(announced, func(other reference.Holder, _ string) bool {
				return other.Producer == holder.Producer
			})
			if announced[holder] = label; previous != m.Session {
				open[holder], d.openedBefore[holder], d.opened[holder] = m.Session, d.opened[holder], c.Index
			}
		case registry.Prune:
			if !registry.IsEphemeral(m.Topic) {
				v.violation("index %d: %s prunes %v of a durable topic", c.Index, c.Origin, m)
			}
		case registry.EndTombstone: // No tombstone expires during a round.
			if !d.hasRecreated(l, c, m) {
				v.violation("index %d: %s ends the tombstone of %s in %s, which has not created that topic again",
					c.Index, c.Origin, m.Producer, m.Topic)
			}
		case registry.CloseSession:
			v.ended(cs, m.Session, m.Producer, c)
			delete(open, reference.Holder{Producer: m.Producer, Node: m.Session.Node})
		case registry.EndOrphan: // the leader cannot tell a lost peer from one that is cut off
			if !l.OrphansEnd {
				v.judgeOrphan(l, d, c.Index, m)
			}
			delete(open, reference.Holder{Producer: m.Producer, Node: m.Session.Node})
		}
	}
}

type write struct {
	peer    string
	command registry.Command
}

// budget counts the commands that the requests for one write may still cause.
type budget struct {
	final   int // Each request has one command that decides its outcome.
	relists int // relists is how many of those may be a RelistTopic.
	// The delete of a channel may begin with a DeleteChannel that finds nothing. probes is how many of those are left,
	// and probed is how many no DeletePendingChannel has followed.
	probes, probed int
}

// writes has the budget of each HTTP write.
type writes map[write]budget

func newWrites(h *history.History) writes {
	all := writes{}
	for _, op := range h.Ops {
		if op.Session != 0 || op.Kind.Reads() || op.Outcome == history.Failed {
			continue
		}
		w := write{op.Peer, commandOf(op)}
		b := all[w]
		if b.final++; op.Relist {
			b.relists++
		}
		if op.Kind == history.DeleteChannel {
			b.probes++
		}
		all[w] = b
	}
	return all
}

// take uses up a request for a command, and returns false if there is none.
func (all writes) take(c Command) bool {
	w := write{c.Origin.Name(), c.request()}
	b := all[w]
	b.final--
	switch c.plain().(type) {
	case registry.RelistTopic:
		b.relists--
	case registry.DeletePendingChannel:
		b.probed--
	case registry.DeleteChannel:
		if errors.Is(c.Refused, registry.ErrChannelNotFound) && c.answers == nil && b.probes > 0 {
			b.final, b.probes, b.probed = b.final+1, b.probes-1, b.probed+1
		}
	}
	if min(b.final, b.relists, b.probed) < 0 {
		return false
	}
	all[w] = b
	return true
}

func (v *Verdict) ended(cs *connections, id registry.SessionID, p registry.ProducerID, c Command) {
	for _, s := range cs.at[seating{p, id.Node.Name()}] {
		if s.Alive && s.opened > 0 && s.opened < c.Index && s.in(id) {
			v.violation("index %d: %T ends %s, whose connection was alive to the end of the round", c.Index, c.Command, describeSession(s.Session))
		}
	}
}

func describeSession(s *history.Session) string {
	return s.Label + " of " + string(s.Producer) + " at " + s.Peer
}

// causes are what a peer may propose a command about a name for. It compares the name with the registry, and proposes
// the difference, once for each change that a client asked for, when it restores a connection after it has opened a
// session, when an operator has relisted a topic, and once when it removes what nsqd has not declared.
// It answers OK when all that was to be compared before is done.
type causes struct {
	cs        *connections
	held      *timeline
	deletions *deletions
	bounds    bounds
	opened    map[reference.Holder]uint64 // index of the latest OpenSession
	// openedBefore is the index of the one before it. The names that it restores may be committed after the latest.
	openedBefore map[reference.Holder]uint64
	used         map[cause]bool
	last         map[place]uint64 // index of the latest UNREGISTER
}

type cause struct {
	op       *history.Op // nil: the OpenSession itself
	opened   uint64      // index of the OpenSession before: a refused command is sent again after the next
	place    place
	restored *connection // restored is the connection whose names are registered again after the OpenSession.
	// retry is 0 for the first command. A peer retries a restore, or a REGISTER that a delete has overtaken, once it
	// has evidence that nsqd is alive.
	retry int
}

func newCauses(h *history.History, cs *connections, held *timeline, dels *deletions) *causes {
	return &causes{
		cs: cs, held: held, deletions: dels, bounds: newBounds(h),
		opened: map[reference.Holder]uint64{}, openedBefore: map[reference.Holder]uint64{},
		used: map[cause]bool{}, last: map[place]uint64{},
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
		may = may || d.cs.mayDeclare(s, said.name, c.Index, by)
		if said.kind == history.Unregister && c.Refused == nil && d.cs.declares(s, said.name, c.Index, by) {
			return "it was declared at that time by " + s.Label
		}
	}
	// A sweep that is under way may also do what nsqd has just asked for. The peer then
	// does that again, if it does not know yet what it has committed.
	// From sessionFormat on, an Unregister is evidence of what nsqd did, so a sweep must use Release.
	maySweep := said.sweeps || said.kind == history.Unregister && c.format < sessionFormat
	sweeps := maySweep && d.held.was(at, true, before, c.Index-1)
	switch {
	case said.kind == history.Register && !may:
		return "nobody had declared it at that time"
	case errors.Is(c.Refused, registry.ErrDeleted): // It has no effect, and may be proposed again.
		return ""
	case said.kind == history.Register && d.deletions.relisting(c, said.name) != 0:
		return "" // The peer repeats it until its own state shows it.
	case sweeps && sweepDue(list, c.Index, by), d.take(c.Index, by, at, list):
		return ""
	case said.kind == history.Unregister && d.takeOver(by, at):
		return ""
	case sweeps:
		return "removed before nsqd had time to declare it"
	}
	return "nobody asked for it, or not so often"
}

// candidate is a cause that can explain a command, and the last index at which it could explain one. A restore has the
// deadline never, so that it is tried after all requests.
type candidate struct {
	cause
	deadline uint64
}

// take uses up a cause for a command about a name, if there is one. It takes the cause that expires first, because the
// others can still explain a later command.
func (d *causes) take(index uint64, by int64, at place, list []*connection) bool {
	opened := d.opened[at.holder]
	var changes, repeats []candidate
	for _, s := range list {
		known := false
		for _, op := range s.topics[at.name.Topic] {
			if op.Call > by || !concerns(op.Kind, nameOf(op), at.name) {
				continue
			}
			known = known || op.Kind == history.Register
			deadline := d.queuedUntil(op, at.name)
			if deadline < index {
				continue
			}
			changes = append(changes, candidate{cause{op: op, opened: opened, place: at}, deadline})
			for i := range d.retries(op, at, index) {
				repeats = append(repeats, candidate{cause{op: op, opened: opened, place: at, retry: i + 1}, deadline})
			}
		}
		for _, opened := range []uint64{d.openedBefore[at.holder], opened} {
			if known && opened > 0 && d.mayRestore(s, opened) {
				restore := candidate{cause{opened: opened, place: at, restored: s}, never}
				retry := restore
				retry.retry = 1
				repeats = append(repeats, restore, retry)
			}
		}
	}
	candidates := slices.Concat(changes, repeats)
	slices.SortStableFunc(candidates, func(a, b candidate) int { return cmp.Compare(a.deadline, b.deadline) })
	return slices.ContainsFunc(candidates, func(c candidate) bool { return d.use(c.cause) })
}

// retries returns how many more commands about a name a change may have caused by an index. The response to a queued
// REGISTER is not its end: until its channel is committed, the peer may register the topic again after each delete.
func (d *causes) retries(op *history.Op, at place, index uint64) int {
	isForTopic := op.Kind == history.Register && op.Channel != "" && at.name.Channel == ""
	isCommitted := d.used[cause{op: op, opened: d.opened[at.holder], place: place{at.holder, nameOf(op)}}]
	if isForTopic && op.Queued && !isCommitted {
		return d.cs.retries[op] + d.deletions.count(at.name, op.Index, index)
	}
	return d.cs.retries[op]
}

// use uses up a cause, and returns false if that has happened before.
func (d *causes) use(c cause) bool {
	unused := !d.used[c]
	d.used[c] = true
	return unused
}

// queuedUntil returns the last index at which the peer may still have had to commit a change of a name. A REGISTER
// that has met a delete and got no OK may be deferred for any time.
func (d *causes) queuedUntil(op *history.Op, name registry.Name) uint64 {
	settled := d.cs.settled[op]
	mayBeDeferred := op.Kind == history.Register && op.Outcome != history.OK
	if mayBeDeferred && d.deletions.between(name, op.Index, settled) {
		return never
	}
	return settled
}

// mayRestore reports whether the peer may register a connection's names again, because it has opened the session at
// opened while the connection existed.
func (d *causes) mayRestore(s *connection, opened uint64) bool {
	// One OpenSession can serve several connections, including one that has already gone and is not named in it.
	return opened > s.opened || slices.ContainsFunc(d.cs.at[seating{s.Producer, s.Peer}], func(c *connection) bool {
		return c != s && c.Identify <= d.bounds.doneBy(opened)
	})
}

// takeAbandoned uses up a cause for a command that creates a durable name without a session: a REGISTER at that peer
// that got no OK. nsqlookupd keeps such a name even if its nsqd withdraws it or leaves at once.
func (d *causes) takeAbandoned(c Command) bool {
	name, creates := registry.Creates(c.plain())
	_, conditional := c.Command.(registry.UnlessDeleted)
	if _, relists := c.plain().(registry.RelistTopic); relists {
		return false
	}
	if !creates || !isDurable(name) || !conditional && c.format >= sessionFormat {
		return false
	}
	return slices.ContainsFunc(d.cs.registers(c.Origin.Name(), name, d.bounds.doneBy(c.Index)), func(r register) bool {
		return r.Outcome != history.OK && d.use(cause{op: r.Op, place: place{name: name}})
	})
}

// hasRecreated reports whether the nsqd has unregistered the topic with the command's peer and registered it again,
// and had not finished that when the tombstone was requested.
func (d *causes) hasRecreated(l *Log, c Command, m registry.EndTombstone) bool {
	requested, by := int64(history.Forever), d.bounds.doneBy(c.Index)
	for _, set := range l.at(m.SetAt) {
		switch tombstone, ok := set.Command.(registry.Tombstone); {
		case !ok || tombstone.Topic != m.Topic:
		case set.answers == nil:
			requested = 0
		default:
			requested = min(requested, set.answers.Call)
		}
	}
	var ops []*history.Op
	for _, s := range d.cs.at[seating{m.Producer, c.Origin.Name()}] {
		ops = append(ops, s.topics[m.Topic]...)
	}
	return slices.ContainsFunc(ops, func(left *history.Op) bool {
		returns := func(op *history.Op) bool {
			return op.Kind == history.Register && op.Call <= by && !op.RepliedBefore(left.Call)
		}
		returnedEarlier := func(op *history.Op) bool {
			return op.Kind == history.Register && (op.Outcome == history.OK || op.Outcome == history.Accepted) &&
				left.RepliedBefore(op.Call) && op.RepliedBefore(requested)
		}
		return left.Kind == history.Unregister && left.Channel == "" && left.Call <= by &&
			slices.ContainsFunc(ops, returns) && !slices.ContainsFunc(ops, returnedEarlier)
	})
}

// takeOver uses up an UNREGISTER that could not be committed while its connection lasted: the peer makes
// the change later, also if nsqd has connected again by then.
func (d *causes) takeOver(by int64, at place) bool {
	for _, s := range d.cs.at[seating{at.holder.Producer, at.holder.Node.Name()}] {
		for _, op := range s.topics[at.name.Topic] {
			withdraws := op.Kind == history.Unregister && concerns(op.Kind, nameOf(op), at.name)
			if withdraws && op.Queued && op.Call <= by && d.use(cause{op: op, place: at}) {
				return true
			}
		}
	}
	return false
}
