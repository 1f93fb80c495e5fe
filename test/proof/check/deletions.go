package check

import (
	"errors"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/proof/history"
)

// deletionGrace is how long an operator has to delete a name on the nsqds after deleting it in lookupd.
const deletionGrace = int64(5 * time.Second)

// deletions are the deletes of a round. Each query also covers the deletes of the name's topic.
type deletions struct {
	indexes map[registry.Name][]uint64      // indexes has those that the log has applied, in order.
	ops     map[registry.Name][]*history.Op // ops has those that may have been applied.
	since   uint64                          // since is the first index of sessionFormat, or never.
}

func newDeletions(h *history.History, l *Log) *deletions {
	d := &deletions{indexes: map[registry.Name][]uint64{}, ops: map[registry.Name][]*history.Op{}, since: never}
	for _, c := range l.Commands {
		if c.format >= sessionFormat {
			d.since = min(d.since, c.Index)
		}
		var name registry.Name
		switch m := c.Command.(type) {
		case registry.DeleteTopic:
			name.Topic = m.Topic
		case registry.DeleteChannel:
			name = registry.Name(m)
		}
		if name.Topic != "" && c.Refused == nil {
			d.indexes[name] = append(d.indexes[name], c.Index)
		}
	}
	for _, op := range h.Ops {
		deletes := op.Kind == history.DeleteTopic || op.Kind == history.DeleteChannel
		if deletes && (op.Outcome == history.OK || op.Outcome == history.Unknown) {
			d.ops[nameOf(op)] = append(d.ops[nameOf(op)], op)
		}
	}
	return d
}

func withTopic(name registry.Name) []registry.Name { return []registry.Name{name, {Topic: name.Topic}} }

// between reports whether the name was deleted after one index, and at or before another.
func (d *deletions) between(name registry.Name, after, upTo uint64) bool {
	return slices.ContainsFunc(withTopic(name), func(name registry.Name) bool {
		i, _ := slices.BinarySearch(d.indexes[name], after+1)
		return i < len(d.indexes[name]) && d.indexes[name][i] <= upTo
	})
}

// mayFollow reports whether a peer can have known, during a read, of a delete that follows the read's index.
func (d *deletions) mayFollow(name registry.Name, read *history.Op) bool {
	return slices.ContainsFunc(withTopic(name), func(name registry.Name) bool {
		return slices.ContainsFunc(d.ops[name], func(op *history.Op) bool {
			return op.Call <= read.Return && (!op.Answered() || op.Index > read.Index)
		})
	})
}

// lastAcknowledged returns the last call among the matching deletes that were acknowledged in sessionFormat, or nil.
// Older formats do not record deletions, so they cannot protect them.
func (d *deletions) lastAcknowledged(name registry.Name, matches func(*history.Op) bool) (last *history.Op) {
	for _, name := range withTopic(name) {
		for _, op := range d.ops[name] {
			if op.Answered() && op.Index > d.since && matches(op) && (last == nil || op.Call > last.Call) {
				last = op
			}
		}
	}
	return last
}

// judgeDeletions checks that no peer undoes an acknowledged delete on behalf of its clients.
func (v *Verdict) judgeDeletions(l *Log, d *causes) {
	for _, c := range l.Commands {
		if errors.Is(c.Refused, registry.ErrDeleted) {
			v.Overtaken++
		}
		said, registers := declaration(c.Command)
		if _, conditional := c.Command.(registry.UnlessDeleted); !c.creates || !registers && !conditional {
			continue
		}
		name, _ := registry.Creates(c.plain())
		deleted := d.deletions.lastAcknowledged(name, func(op *history.Op) bool { return op.Index < c.Index })
		if deleted == nil {
			continue
		}
		by := d.bounds.doneBy(c.Index)
		allows := func(r register) bool {
			switch {
			case registers && r.by.Producer != said.producer:
				return false
			case !r.RepliedBefore(deleted.Call): // The REGISTER may have come after the delete.
				return true
			case !registers || by-deleted.Call < deletionGrace || !d.cs.mayDeclare(r.by, name, c.Index, by):
				return false
			}
			// The nsqd has kept the name, so the operator has not deleted it there. Even then, the peer may create a
			// durable name only for a REGISTER that it has not committed before.
			return !isDurable(name) || d.mayBeQueued(r.by, r.Op, name, c.Index)
		}
		if !slices.ContainsFunc(d.cs.registers(c.Origin.Name(), name, by), allows) {
			v.violation("index %d: %T of %v from %s undoes %s", c.Index, c.plain(), name, c.Origin, describe(deleted))
		}
	}
}
