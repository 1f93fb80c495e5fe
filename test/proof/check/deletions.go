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
	// drops has the indexes at which each ephemeral topic went because its channels had been deleted, and relists
	// those at which an operator undid the deletions of a topic.
	drops, relists map[string][]uint64
	creations      map[registry.Name][]uint64 // creations has the indexes at which each name came into existence.
}

func newDeletions(h *history.History, l *Log) *deletions {
	d := &deletions{
		indexes: map[registry.Name][]uint64{}, ops: map[registry.Name][]*history.Op{}, since: never,
		drops: map[string][]uint64{}, relists: map[string][]uint64{}, creations: map[registry.Name][]uint64{},
	}
	for _, c := range l.Commands {
		if c.format >= sessionFormat {
			d.since = min(d.since, c.Index)
		}
		if name, deletes := c.deletes(); deletes {
			d.indexes[name] = append(d.indexes[name], c.Index)
		}
		if name, _ := registry.Creates(c.plain()); c.creates {
			d.creations[name] = append(d.creations[name], c.Index)
		}
		if c.drops != "" {
			d.drops[c.drops] = append(d.drops[c.drops], c.Index)
		}
		if m, relists := c.Command.(registry.RelistTopic); relists {
			d.relists[m.Topic] = append(d.relists[m.Topic], c.Index)
		}
	}
	for _, op := range h.Ops {
		deletes := op.Kind == history.DeleteTopic || op.Kind == history.DeleteChannel
		// A peer that cannot ask all others for pending channels records the deletion although it responds with 404.
		recorded := op.Outcome == history.NotFound && slices.Contains(d.indexes[nameOf(op)], op.Index)
		if deletes && (op.Outcome == history.OK || op.Outcome == history.Unknown || recorded) {
			d.ops[nameOf(op)] = append(d.ops[nameOf(op)], op)
		}
	}
	return d
}

func withTopic(name registry.Name) []registry.Name { return []registry.Name{name, {Topic: name.Topic}} }

// between reports whether the name was deleted after one index, and at or before another.
func (d *deletions) between(name registry.Name, after, upTo uint64) bool {
	return slices.ContainsFunc(withTopic(name), func(name registry.Name) bool {
		return anyBetween(d.indexes[name], after, upTo)
	})
}

// overtaking returns how many times deletes can have overtaken a REGISTER before its response. Those between the
// arrival of the previous change and its own count as one, and each later one counts by itself.
func (d *deletions) overtaking(op *history.Op, previous, arrived uint64) (times int) {
	if d.between(nameOf(op), previous, arrived) {
		times++
	}
	return times + d.count(nameOf(op), max(previous, arrived), op.Index)
}

// count returns how many times the name was deleted after one index, and at or before another.
func (d *deletions) count(name registry.Name, after, upTo uint64) (times int) {
	for _, name := range slices.Compact(withTopic(name)) {
		for _, index := range d.indexes[name] {
			if after < index && index <= upTo {
				times++
			}
		}
	}
	return times
}

// removed is like between, but also counts the end of an ephemeral topic whose channels have been deleted.
func (d *deletions) removed(name registry.Name, after, upTo uint64) bool {
	return d.between(name, after, upTo) || anyBetween(d.drops[name.Topic], after, upTo)
}

func anyBetween(sorted []uint64, after, upTo uint64) bool {
	i, _ := slices.BinarySearch(sorted, after+1)
	return i < len(sorted) && sorted[i] <= upTo
}

// relisting returns the index of the RelistTopic for which a peer has proposed a command, or 0. Such a command is about
// a name that was deleted before, and yields to every deletion after the RelistTopic or after that of the topic.
func (d *deletions) relisting(c Command, name registry.Name) uint64 {
	m, ok := c.Command.(registry.UnlessDeleted)
	relists := d.relists[name.Topic]
	i, exact := slices.BinarySearch(relists, m.After)
	if !ok || i == len(relists) || relists[i] >= c.Index || !d.between(name, 0, m.After) {
		return 0
	}
	if exact || slices.Contains(d.indexes[registry.Name{Topic: name.Topic}], m.After) {
		return relists[i]
	}
	return 0
}

// isUndone reports whether a topic was relisted after its last deletion.
func (d *deletions) isUndone(topic string) bool {
	relists := d.relists[topic]
	return len(relists) > 0 && !d.between(registry.Name{Topic: topic}, relists[len(relists)-1]-1, never)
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

// mayRelist reports whether a command that had taken effect at by may create a deleted name for a RelistTopic. The
// nsqds must have had time to delete the topic as well. A durable channel that was deleted alone is not created.
func (d *deletions) mayRelist(c Command, name registry.Name, by int64) bool {
	relisted, topic := d.relisting(c, name), registry.Name{Topic: name.Topic}
	if relisted == 0 || !isDurable(name) && name.Channel != "" {
		return relisted != 0
	}
	deleted := d.lastAcknowledged(topic, func(op *history.Op) bool { return op.Index < relisted })
	return d.between(topic, 0, relisted) && (deleted == nil || by-deleted.Call >= deletionGrace)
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
			case !registers || !d.cs.mayDeclare(r.by, name, c.Index, by):
				return false
			case d.deletions.mayRelist(c, name, by):
				return true
			case by-deleted.Call < deletionGrace:
				return false
			}
			// The nsqd has kept the name, so the operator has not deleted it there. Even then, the peer may create a
			// durable name only for a REGISTER that it has not committed before.
			return !isDurable(name) || d.queuedUntil(r.Op, name) >= c.Index
		}
		if !slices.ContainsFunc(d.cs.registers(c.Origin.Name(), name, by), allows) {
			v.violation("index %d: %T of %v from %s undoes %s", c.Index, c.plain(), name, c.Origin, describe(deleted))
		}
	}
}

// judgeChannelDeletes checks the responses to the deletes of channels that are not in the registry. A client can delete
// what /channels has shown it, and gets 200 only for a channel that a peer may have listed.
func (v *Verdict) judgeChannelDeletes(h *history.History, l *Log, d *causes) {
	listings, reads := map[registry.Name][]*history.Op{}, map[string][]*history.Op{}
	for _, op := range h.Ops {
		if op.Kind.Reads() && op.Answered() {
			reads[op.Peer] = append(reads[op.Peer], op)
		}
		if op.Kind == history.Channels {
			for _, channel := range op.Shown.Channels {
				name := registry.Name{Topic: op.Topic, Channel: channel}
				listings[name] = append(listings[name], op)
			}
		}
	}
	for _, op := range h.Ops {
		if op.Kind != history.DeleteChannel {
			continue
		}
		c := l.behind(op)
		if c == nil || c.format < pendingFormat {
			continue
		}
		switch c.Command.(type) {
		case registry.DeleteChannel:
			if read := d.stillListed(op, listings[nameOf(op)]); read != nil && c.Refused != nil {
				v.violation("%s: it misses the channel that %s has listed", describe(op), describe(read))
			}
		case registry.DeletePendingChannel:
			if c.vacuous && !d.mayBeListed(op, reads) {
				v.violation("%s: no peer can have listed the channel", describe(op))
			}
		}
	}
}

// stillListed returns one of the reads that have shown a durable channel before its delete was called, if the peer
// of that read still had a REGISTER of it that nothing had overridden. Otherwise it returns nil.
func (d *causes) stillListed(del *history.Op, reads []*history.Op) *history.Op {
	name := nameOf(del)
	for _, read := range reads {
		if !isDurable(name) || read.Return >= del.Call || d.deletions.removed(name, read.Index, del.Index) {
			continue
		}
		for _, r := range d.cs.registers(read.Peer, name, read.Call) {
			if r.isQueuedDuring(del) && !d.deletions.removed(name, r.Index, del.Index) {
				return read
			}
		}
	}
	return nil
}

// mayBeListed reports whether any peer can have had, during a delete, a REGISTER of its channel that no earlier delete
// had overtaken there. reads has the answered reads of each peer, by call.
func (d *causes) mayBeListed(del *history.Op, reads map[string][]*history.Op) bool {
	name := nameOf(del)
	for at := range d.cs.registered {
		if at.name != name {
			continue
		}
		var applied uint64
		for _, read := range reads[at.peer] {
			if read.Return < del.Call {
				applied = read.Index
			}
		}
		deleted := d.deletions.lastAcknowledged(name, func(op *history.Op) bool { return op.Index <= applied })
		// A deletion hides a queued REGISTER only while the channel does not exist, and the peer may not have applied
		// whatever has removed it again.
		isInForce := deleted != nil && !anyBetween(d.deletions.creations[name], deleted.Index, del.Index)
		if slices.ContainsFunc(d.cs.registers(at.peer, name, del.Return), func(r register) bool {
			return !isInForce || !r.RepliedBefore(deleted.Call)
		}) {
			return true
		}
	}
	return false
}
