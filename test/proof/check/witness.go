package check

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/model/reference"
	"github.com/lookupd/lookupd/test/proof/history"
)

// Verdict is what a judge found.
type Verdict struct {
	Checked    int // operations
	Violations []string
	// Fallbacks counts the fallback responses that were compared with the peer's connections.
	Fallbacks int
	// Queued counts the changes without an OK whose effect was checked at their deadline.
	Queued int
	// Overtaken counts the commands that were refused because a delete had overtaken them.
	Overtaken int
	// Repairs counts the channel repairs that have created channels on an nsqd.
	Repairs int
	// Hidden counts how often a response has omitted an nsqd because of a repair.
	Hidden int
}

// maxViolations bounds what is kept: after the first few nothing new is learnt.
const maxViolations = 50

func (v *Verdict) violation(format string, args ...any) {
	if len(v.Violations) < maxViolations {
		v.Violations = append(v.Violations, fmt.Sprintf(format, args...))
	}
}

// Witness compares every answer with the log.
func Witness(h *history.History, l *Log) Verdict {
	v := Verdict{Violations: slices.Clone(l.Problems)}
	for _, op := range h.Ops {
		if op.Session == 0 {
			continue
		}
		s := h.Sessions[op.Session-1]
		index, ok := l.Answered[AnswerKey{s.Label, op.N}]
		if op.Index = index; !ok && op.Answered() {
			v.violation("%s: nothing stands behind this OK", describe(op))
		}
		if op.Outcome == history.Accepted && !s.IsNSQD {
			v.violation("%s: only an nsqd may get ACCEPTED", describe(op))
		}
	}
	l.resolveConditions()
	held := l.annotate()
	dels := newDeletions(h, l)
	cs := newConnections(h, l, dels)
	v.replay(h, h.Ops, l, func(op *history.Op, r *reference.Registry, format int) {
		response := fallback{read: op, state: r, cs: cs, deletions: dels, format: format}
		if op.Kind == history.Channels && !op.WantStale {
			v.judgeChannels(response)
		}
		switch {
		case isFallback(op) && !h.StaleMode && op.Kind != history.Channels:
			v.violation("%s: a fallback response with -on-no-quorum=error", describe(op))
		case isFallback(op):
			v.judgeFallback(response)
		case op.Kind.Reads():
			v.judgeRead(r, op)
		case op.Session != 0:
			v.judgeChange(cs.byLabel[h.Sessions[op.Session-1].Label], op, l, cs, held, cs.floors[op])
		default:
			v.judgeWrite(op, l, cs.floors[op])
		}
	})
	v.realTime(h)
	d := newCauses(h, cs, held, dels)
	v.asked(h, l, d)
	v.judgeDeletions(l, d)
	v.judgeChannelDeletes(h, l, d)
	v.judgeQueued(l, d)
	v.stayed(l, d)
	return v
}

// resolveConditions replaces each UnlessChanged and UnlessCreated whose condition holds by its command. It drops a
// refused UnlessChanged, which the peer proposes again while its client waits. A refused UnlessCreated ends its
// request, so it stays.
func (l *Log) resolveConditions() {
	r, kept := reference.New(), l.Commands[:0]
	for _, c := range l.Commands {
		conflicts := errors.Is(r.Apply(c.Index, c.Term, c.Command), registry.ErrConflict)
		switch conditional := c.Command.(type) {
		case registry.UnlessChanged:
			if conflicts {
				continue
			}
			c.Command = conditional.Command
		case registry.UnlessCreated:
			if !conflicts {
				c.Command = conditional.Command
			}
		}
		kept = append(kept, c)
	}
	l.Commands = kept
}

// annotate notes in each command what it does to the reference, and returns who held what.
func (l *Log) annotate() *timeline {
	r, held, format := reference.New(), newTimeline(), 0
	for i := range l.Commands {
		c := &l.Commands[i]
		name, mayCreate := registry.Creates(c.plain())
		existed := r.Exists(name.Topic, name.Channel)
		if m, registers := c.plain().(registry.Register); registers {
			c.mayHide = c.requestsRepair && !r.Offers(m.Producer, name)
		}
		var sessions map[reference.Holder]registry.SessionState
		var opener reference.Holder
		var spendable string // This is the topic that the command may drop.
		var prunable registry.Name
		var onlyPending bool
		switch m := c.Command.(type) {
		case registry.OpenSession:
			sessions, opener = maps.Clone(r.Sessions), reference.Holder{Producer: m.Producer.ID(), Node: m.Session.Node}
		case registry.EndOrphan:
			sessions = maps.Clone(r.Sessions)
		case registry.RaiseFormat:
			format = max(format, m.Format)
		case registry.DeleteChannel:
			spendable = m.Topic
		case registry.DeletePendingChannel:
			spendable, onlyPending = m.Topic, m.Listed && !r.Exists(m.Topic, m.Channel)
		case registry.ConfirmDeletion:
			spendable = m.Topic
		case registry.Prune:
			prunable = registry.Name{Topic: m.Topic, Channel: m.Channel}
		case registry.AdvanceRepair:
			c.forOtherHost = m.Hostname != "" && m.Hostname != r.Infos[m.Producer].Hostname
		case registry.EndTombstone:
			c.lifts = r.Tombs[m.Topic][m.Producer] == m.SetAt
		}
		hadTopic, hadPrunable := r.Exists(spendable, ""), r.Exists(prunable.Topic, prunable.Channel)
		c.Refused, c.format, c.closes, c.answers = r.Apply(c.Index, c.Term, c.Command), format, nil, nil
		c.vacuous, c.drops = onlyPending || errors.Is(c.Refused, registry.ErrConflict), ""
		if hadTopic && !r.Exists(spendable, "") {
			c.drops = spendable
		}
		c.prunes = hadPrunable && !r.Exists(prunable.Topic, prunable.Channel)
		c.creates = mayCreate && !existed && c.Refused == nil
		for holder, s := range sessions {
			if _, open := r.Sessions[holder]; !open || holder == opener && held.lost(r, holder) {
				c.closes = append(c.closes, s.ID)
			}
		}
		held.note(r, *c)
	}
	return held
}

// replay goes through the log, and calls judge for each answered operation with the state at its index.
func (v *Verdict) replay(
	h *history.History, ops []*history.Op, l *Log, judge func(op *history.Op, r *reference.Registry, format int),
) {
	rs := newRepairs(h, l)
	v.Repairs = rs.done
	ops = slices.DeleteFunc(slices.Clone(ops), func(op *history.Op) bool { return !op.Answered() })
	slices.SortStableFunc(ops, func(a, b *history.Op) int { return cmp.Compare(a.Index, b.Index) })
	r, next, format := reference.New(), 0, 0
	apply := func(to uint64) {
		for ; next < len(l.Commands) && l.Commands[next].Index <= to; next++ {
			c := &l.Commands[next]
			_, format = r.Apply(c.Index, c.Term, c.Command), c.format // annotate has noted the refusal.
		}
	}
	for _, op := range ops {
		v.Checked++
		switch {
		case op.Index == 0 && !isFallback(op):
			v.violation("%s: the answer names no index", describe(op))
			continue
		case op.Index > l.Last:
			v.violation("%s: rests on an index that nobody applied (the last is %d)", describe(op), l.Last)
			continue
		}
		apply(op.Index)
		v.Hidden += rs.reveal(op, r)
		v.revealWithdrawn(op, r, h.OldPeers)
		judge(op, r, format)
	}
}

func (v *Verdict) judgeRead(r *reference.Registry, op *history.Op) {
	exists := r.Exists(op.Topic, "")
	var got, want any
	switch op.Kind {
	case history.Lookup:
		if (op.Outcome == history.OK) != exists {
			v.violation("%s: but the topic's existence is %v there", describe(op), exists)
			return
		}
		if !exists {
			return
		}
		got, want = op.Shown, r.Lookup(op.Topic)
	case history.Follow: // no topic is an empty one
		got, want = op.Shown, r.Lookup(op.Topic)
	case history.Channels:
		channels := r.Lookup(op.Topic).Channels
		got, want = nonNil(op.Shown.Channels), nonNil(channels)
	case history.Topics:
		got, want = nonNil(op.Topics), r.Topics()
	case history.Backup:
		v.judgeBackup(r, op)
		return
	case history.Nodes:
		got, want = op.Nodes, r.Nodes()
		if len(op.Nodes) == 0 {
			got = []registry.Node{}
		}
	}
	if t, ok := got.(registry.Topic); ok {
		got = nonNilTopic(t)
	}
	if !reflect.DeepEqual(got, want) {
		v.violation("%s: answered %+v, the log up to there gives %+v", describe(op), got, want)
	}
}

func nonNil(list []string) []string {
	if list == nil {
		return []string{}
	}
	return list
}

// judgeChange wants the entry at the index to hold the change or, where nothing had
// to change, the state to have been so at an index between what was answered before the
// call and this one.
func (v *Verdict) judgeChange(s *connection, op *history.Op, l *Log, cs *connections, held *timeline, floor uint64) {
	if c := l.does(s, op); c != nil {
		if c.Refused != nil {
			v.violation("%s: its command is to be refused: %v", describe(op), c.Refused)
		}
		return
	}
	registers, floor := op.Kind == history.Register, max(floor, s.opened)
	if held.was(place{s.holder(), nameOf(op)}, registers, floor, op.Index) || !registers && cs.shared(s, nameOf(op), op.Index) {
		return
	}
	v.violation("%s: no entry does it, and from index %d to that one the peer's holding it is %v", describe(op), floor, !registers)
}

// does returns the command at an answer's index that does what was asked for, nil if
// there is none. A command that a delete has refused does not count, because the peer proposes another.
func (l *Log) does(s *connection, op *history.Op) *Command {
	list := l.at(op.Index)
	for i := range list {
		said, ok := declaration(list[i].Command)
		if errors.Is(list[i].Refused, registry.ErrDeleted) || said.sweeps {
			continue
		}
		if ok && said.kind == op.Kind && said.producer == s.Producer && said.id.Node == s.id.Node && concerns(said.kind, said.name, nameOf(op)) {
			return &list[i]
		}
	}
	return nil
}

// judgeWrite wants the entry at the index to hold the command, once for each answer. floor is the highest index that
// was answered before the call.
func (v *Verdict) judgeWrite(op *history.Op, l *Log, floor uint64) {
	list, probe, other := l.at(op.Index), -1, -1
	for i, c := range list {
		explains := (c.Refused != nil) == (op.Outcome == history.NotFound)
		if weak, spares := c.Command.(registry.UnlessCreated); spares {
			// A request may spare only a name that was created after its call, because it can then have come first.
			explains = op.Outcome == history.OK && weak.After >= floor
		}
		_, deletesChannel := c.Command.(registry.DeleteChannel)
		switch {
		case c.answers != nil || c.request() != commandOf(op) || c.Origin.Name() != op.Peer:
		case explains && deletesChannel && c.Refused != nil:
			probe = i // This may be the first command of another request, so a DeletePendingChannel takes precedence.
		case explains:
			list[i].answers = op
			return
		default:
			other = i
		}
	}
	if probe >= 0 {
		list[probe].answers = op
		return
	}
	if other >= 0 {
		v.violation("%s: but there its command gives: %v", describe(op), list[other].Refused)
		return
	}
	v.violation("%s: the entry at that index does not hold it", describe(op))
}

// behind returns the command that judgeWrite has found for an HTTP write, or nil.
func (l *Log) behind(op *history.Op) *Command {
	list := l.at(op.Index)
	if i := slices.IndexFunc(list, func(c Command) bool { return c.answers == op }); i >= 0 {
		return &list[i]
	}
	return nil
}

// at returns the commands of one entry.
func (l *Log) at(index uint64) []Command {
	i, _ := slices.BinarySearchFunc(l.Commands, index, func(c Command, index uint64) int { return cmp.Compare(c.Index, index) })
	j := i
	for j < len(l.Commands) && l.Commands[j].Index == index {
		j++
	}
	return l.Commands[i:j]
}

// realTime wants no answer to rest on less than what was answered before it was
// asked for, and a change that has an entry on more.
func (v *Verdict) realTime(h *history.History) {
	answered := slices.DeleteFunc(slices.Clone(h.Ops), func(op *history.Op) bool { return !op.Answered() || op.Stale || op.Index == 0 })
	byReturn := slices.Clone(answered)
	slices.SortFunc(byReturn, func(a, b *history.Op) int { return cmp.Compare(a.Return, b.Return) })
	var before *history.Op // the one with the highest index of those that returned
	returned := 0
	for _, op := range answered { // by call
		for ; returned < len(byReturn) && byReturn[returned].Return < op.Call; returned++ {
			if before == nil || byReturn[returned].Index > before.Index {
				before = byReturn[returned]
			}
		}
		if before != nil && op.Index < before.Index {
			v.violation("%s: rests on less than %s, which was answered %d us before", describe(op), describe(before), (op.Call-before.Return)/1000)
		}
		if before != nil && op.Session == 0 && !op.Kind.Reads() && op.Index == before.Index {
			v.violation("%s: its entry was answered by %s before", describe(op), describe(before))
		}
	}
}

// commandOf is the command of an HTTP write.
func commandOf(op *history.Op) registry.Command {
	switch op.Kind {
	case history.CreateTopic:
		return registry.CreateTopic{Topic: op.Topic}
	case history.DeleteTopic:
		return registry.DeleteTopic{Topic: op.Topic}
	case history.CreateChannel:
		return registry.CreateChannel{Topic: op.Topic, Channel: op.Channel}
	case history.DeleteChannel:
		return registry.DeleteChannel{Topic: op.Topic, Channel: op.Channel}
	case history.Tombstone:
		return registry.Tombstone{Topic: op.Topic, Node: op.Node}
	}
	return nil
}

// declared is a REGISTER or UNREGISTER of the log.
type declared struct {
	kind     history.Kind
	id       registry.SessionID
	producer registry.ProducerID
	name     registry.Name
	sweeps   bool // sweeps is set for a Release, which no client has asked for.
}

func declaration(c registry.Command) (said declared, ok bool) {
	var m registry.Register
	switch c := registry.Unwrap(c).(type) {
	case registry.Register:
		m, said.kind = c, history.Register
	case registry.Unregister:
		m, said.kind = registry.Register(c), history.Unregister
	case registry.Release:
		m, said.kind, said.sweeps = registry.Register(c), history.Unregister, true
	default:
		return said, false
	}
	said.id, said.producer, said.name = m.Session, m.Producer, registry.Name{Topic: m.Topic, Channel: m.Channel}
	return said, true
}

func describe(op *history.Op) string {
	what := op.Kind.String()
	for _, word := range []string{op.Topic, op.Channel, op.Node} {
		if word != "" {
			what += " " + word
		}
	}
	return fmt.Sprintf("%s at %s by client %d (session %d) -> %v, called %.6f s, index %d",
		what, op.Peer, op.Client, op.Session, op.Outcome, float64(op.Call)/1e9, op.Index)
}
