package check

import (
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/model/reference"
	"github.com/lookupd/lookupd/test/proof/history"
)

// outageAge exceeds the timeout of a read barrier, so a response that is this old comes from a peer without a quorum.
const outageAge = 2 * time.Second

// isFallback reports whether the peer marked a response as stale although the client had not requested that.
func isFallback(op *history.Op) bool { return op.Stale && !op.WantStale }

// fact is one statement of a response: that a name exists or, if producer is set, that this nsqd has the topic.
type fact struct {
	name     registry.Name
	producer registry.ProducerID
}

// fallback checks one fallback response. It must be the state at its index, corrected by what the nsqds that are
// connected to the peer have registered and withdrawn.
type fallback struct {
	read      *history.Op
	state     *reference.Registry
	cs        *connections
	deletions *deletions
	format    int
}

func (v *Verdict) judgeFallback(f fallback) {
	v.Fallbacks++
	got, stored := factsOf(f.read), factsOf(f.storedResponse())
	required, allowed, withdrawn := map[fact]bool{}, map[fact]bool{}, map[fact]bool{}
	local := map[registry.ProducerID]bool{}
	for _, c := range f.cs.byLabel {
		if c.Peer != f.read.Peer || c.Identify > f.read.Return {
			continue
		}
		local[c.Producer] = true
		if c.ended == 0 || c.ended > f.read.Index || c.End >= f.read.Call {
			f.addConnection(c, required, allowed, withdrawn)
		}
	}
	for fact := range stored {
		if f.mayLeaveOut(fact.name) {
			continue
		}
		// Only an nsqd that has talked to this peer can have taken something out of the state.
		ephemeral := registry.IsEphemeral(fact.name.Topic) || registry.IsEphemeral(fact.name.Channel)
		if fact.producer == "" && !ephemeral || fact.producer != "" && !local[fact.producer] {
			required[fact] = true
		}
	}
	if f.read.Kind == history.Channels {
		f.adjustForChannels(required, allowed)
	}
	for fact := range required {
		if !got[fact] {
			v.violation("%s: the fallback response lacks %v", describe(f.read), fact)
		}
	}
	for fact := range got {
		switch {
		case allowed[fact]:
		case !stored[fact]:
			v.violation("%s: the fallback response has %v, which is not registered", describe(f.read), fact)
		case withdrawn[fact] && fact.producer != "":
			v.violation("%s: the fallback response has %v, which was withdrawn", describe(f.read), fact)
		}
	}
}

// mayLeaveOut reports whether the peer may ignore what its state says about a name. After a restart it leaves out what
// the rest of its log deletes.
func (f fallback) mayLeaveOut(name registry.Name) bool {
	return f.read.Age == api.UnknownAge && f.deletions.mayFollow(name, f.read)
}

// adjustForChannels applies the rules of /channels, from which nsqd creates channels. It must not name a durable
// channel that has been deleted, even if a connection still has it. It names one that was withdrawn before its commit.
func (f fallback) adjustForChannels(required, allowed map[fact]bool) {
	// A peer that has a quorum marks the response only because of pending channels, and adds no ephemeral ones.
	mayHaveQuorum := f.read.Age < outageAge
	maps.DeleteFunc(required, func(fact fact, _ bool) bool { // judgeChannels requires the pending ones.
		return (isDurable(fact.name) || mayHaveQuorum) && !f.state.Exists(fact.name.Topic, fact.name.Channel)
	})
	for _, channel := range f.read.Shown.Channels {
		if name := (registry.Name{Topic: f.read.Topic, Channel: channel}); isDurable(name) {
			allowed[fact{name: name}] = f.mayBePending(name)
		}
	}
}

// mayBePending reports whether the peer can have a REGISTER of a name that no delete in its state has overtaken.
func (f fallback) mayBePending(name registry.Name) bool {
	deleted := f.deletions.lastAcknowledged(name, func(op *history.Op) bool {
		return op.Index <= f.read.Index && op.Return < f.read.Call
	})
	return slices.ContainsFunc(f.cs.registers(f.read.Peer, name, f.read.Return), func(r register) bool {
		return deleted == nil || !r.RepliedBefore(deleted.Call)
	})
}

// judgeChannels checks that a response of /channels, stale or not, has each durable channel that a connected client has
// registered with that peer, unless the channel may have been deleted since, or the peer may be holding it back.
func (v *Verdict) judgeChannels(f fallback) {
	if registry.IsEphemeral(f.read.Topic) && f.format < sessionFormat {
		return // The channels go with the topic's last nsqd.
	}
	for _, name := range f.cs.channels[f.read.Topic] {
		if !isDurable(name) || slices.Contains(f.read.Shown.Channels, name.Channel) {
			continue
		}
		for _, r := range f.cs.registers(f.read.Peer, name, f.read.Call) {
			if r.isQueuedDuring(f.read) && !f.deletions.removed(name, r.Index, f.read.Index) &&
				!f.deletions.mayFollow(name, f.read) && !f.cs.mayHoldBack(r, f.read.Index) {
				v.violation("%s: it lacks the channel of %s", describe(f.read), describe(r.Op))
				break
			}
		}
	}
}

// isQueuedDuring reports whether the peer had queued the REGISTER before an operation, which its connection outlived.
func (r register) isQueuedDuring(op *history.Op) bool {
	return r.Queued && r.RepliedBefore(op.Call) && r.by.End >= op.Return
}

// mayHoldBack reports whether a suspect REGISTER may be without effect at an index, because it is not due yet or was
// withdrawn before it was.
func (cs *connections) mayHoldBack(r register, index uint64) bool {
	if !cs.suspect[r.Op] {
		return false
	}
	due := cs.settled[r.Op]
	return index < due || slices.ContainsFunc(r.by.topics[r.Topic], func(op *history.Op) bool {
		withdraws := op.Kind == history.Unregister && concerns(op.Kind, nameOf(op), nameOf(r.Op))
		return withdraws && op.N > r.N && cs.floors[op] < due
	})
}

// addConnection adds the facts that one connection had surely registered during the read, those that it may have
// registered, and those that it had surely withdrawn.
func (f fallback) addConnection(c *connection, required, allowed, withdrawn map[fact]bool) {
	ops := c.ops
	if f.read.Topic != "" {
		ops = c.topics[f.read.Topic]
	}
	connected := c.End >= f.read.Return
	for _, name := range namesOf(ops) {
		var last *history.Op
		may := false
		for _, op := range c.topics[name.Topic] {
			if op.Call <= f.read.Return && concerns(op.Kind, nameOf(op), name) {
				last, may = op, op.Kind == history.Register || may && !op.RepliedBefore(f.read.Call)
			}
		}
		fact, relevant := f.factOf(name, c.Producer)
		if last == nil || !relevant {
			if may && f.read.Kind != history.Channels && fact.producer != "" && f.mayLeaveOut(name) {
				allowed[fact] = true // The tombstone has gone with the topic.
			}
			continue
		}
		allowed[fact] = allowed[fact] || may
		switch {
		case !connected || !last.RepliedBefore(f.read.Call):
		case last.Kind == history.Unregister:
			withdrawn[fact] = withdrawn[fact] || last.Queued && f.cs.settled[last] > f.read.Index
		default:
			required[fact] = true
		}
	}
}

// namesOf returns the distinct names of the operations, and their topics.
func namesOf(ops []*history.Op) (names []registry.Name) {
	for _, op := range ops {
		for _, name := range []registry.Name{nameOf(op), {Topic: op.Topic}} {
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// factOf returns how a registration shows in the response, or false if it must not show.
func (f fallback) factOf(name registry.Name, producer registry.ProducerID) (fact, bool) {
	switch kind := f.read.Kind; {
	case name.Channel != "":
		return fact{name: name}, f.read.Topic != ""
	case kind == history.Topics:
		return fact{name: name}, true
	case kind == history.Nodes:
		return fact{name, producer}, true
	default:
		return fact{name, producer}, kind != history.Channels && f.state.Tombs[name.Topic][producer] == 0
	}
}

// storedResponse returns the response that the state alone gives.
func (f fallback) storedResponse() *history.Op {
	op := &history.Op{Kind: f.read.Kind, Topic: f.read.Topic}
	switch op.Kind {
	case history.Topics:
		op.Topics = f.state.Topics()
	case history.Nodes:
		op.Nodes = f.state.Nodes()
	default:
		op.Shown = f.state.Lookup(op.Topic)
	}
	return op
}

func factsOf(read *history.Op) map[fact]bool {
	facts := map[fact]bool{}
	for _, topic := range read.Topics {
		facts[fact{name: registry.Name{Topic: topic}}] = true
	}
	for _, channel := range read.Shown.Channels {
		facts[fact{name: registry.Name{Topic: read.Topic, Channel: channel}}] = true
	}
	for _, node := range read.Nodes {
		for _, topic := range node.Topics {
			facts[fact{registry.Name{Topic: topic}, node.ID()}] = true
		}
	}
	if read.Kind == history.Lookup || read.Kind == history.Follow {
		for _, p := range read.Shown.Producers {
			facts[fact{registry.Name{Topic: read.Topic}, p.ID()}] = true
		}
	}
	return facts
}
