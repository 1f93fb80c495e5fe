package model_test

import (
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/model/reference"
)

// This file has the rules for the steps of a repair: hiding an nsqd, pausing a topic and unpausing it.

// maxHiddenTime is how long lookups may omit an nsqd for a repair while there is one healthy leader.
const maxHiddenTime = 2 * time.Second

// followTime is how long a pause may take to follow an nsqd once the sessions of its old address have timed out.
const followTime = 30 * time.Second

// expectChannels is called when an nsqd has created a topic. Nothing is promised if consumers may know the nsqd
// already, or if someone has deleted the topic or its channels there.
func (o *oracle) expectChannels(p *process, topic registry.Name) {
	w := o.w
	declared := func(r *registration) bool { return r.info.ID() == p.id() && r.declaredSince(w.now()-time.Second) }
	if w.repairMode != repairOn || p.httpBlocks > 0 || p.deletedFrom[topic.Topic] ||
		o.reference.Offers(p.id(), topic) || slices.ContainsFunc(o.registrations[topic], declared) {
		return
	}
	p.expected[topic.Topic] = w.now()
}

// faultlessSince reports whether all peers, and their links to an nsqd, have been healthy since a time.
func (o *oracle) faultlessSince(n *nsqd, t time.Duration) bool {
	return n.httpChangedAt <= t && !slices.ContainsFunc(o.w.peers, func(p *peer) bool {
		since, healthy := o.healthySince[p.node]
		return !healthy || since > t || !n.links[p].up() || n.links[p].changedAt > t
	})
}

// checkRepaired checks that a topic has its channels once lookups return the nsqd and messages flow.
func (o *oracle) checkRepaired() {
	w := o.w
	for _, n := range w.nsqds {
		p := n.process
		if p == nil || p.exiting {
			continue
		}
		for topic, at := range p.expected {
			if p.pauses[topic] != nil || !o.reference.Lists(n.id(), topic) {
				continue
			}
			delete(p.expected, topic)
			for name, since := range p.topics[topic].owed {
				if !p.has(name) && since <= at && o.faultlessSince(n, at-settleTime) {
					w.failf("repaired: lookups return %s, which lacks %v", n.address, name)
				}
			}
		}
	}
}

// trackRepair is called after a command was applied to the reference.
func (o *oracle) trackRepair(c registry.Command, proposedAt time.Duration) {
	switch c := unguarded(c).(type) {
	case registry.RegisterAndRepair:
		at := reference.Placement{Topic: c.Topic, Producer: c.Producer}
		if r := o.reference.Repairs[at]; r.Hidden && r.Index == o.w.index() {
			o.checkHiddenLater(at, r.Index)
		}
	case registry.AdvanceRepair:
		// nsqd cannot pause conditionally, so lookupd's own pause begins when it reads the topic.
		pause := o.w.nsqd(c.Producer).pauses[c.Topic]
		if c.Step == registry.RepairPause && pause != nil && (pause.seenAt == 0 || pause.seenAt > proposedAt) {
			pause.ambiguous = true
		}
	}
}

// checkHiddenLater checks that the repair that was requested at an index stops hiding its nsqd in time.
func (o *oracle) checkHiddenLater(at reference.Placement, index uint64) {
	w := o.w
	w.after(maxHiddenTime, func() {
		if r := o.reference.Repairs[at]; !r.Hidden || r.Index != index {
			return
		}
		// Slow messages may still be on their way when a fault ends.
		if since, healthy := o.healthySince[w.leader]; healthy && since+maxSlowDelay+maxHiddenTime <= w.now() {
			w.failf("hidden: lookups of %s still omit %s for the repair of entry %d", at.Topic, at.Producer, index)
		}
		o.checkHiddenLater(at, index)
	})
}

// operatorPause returns the pause that an operator begins now.
func (o *oracle) operatorPause(n *nsqd, topic string) *pause {
	return &pause{byOperator: true, ambiguous: slices.ContainsFunc(o.w.allNSQDs(), func(other *nsqd) bool {
		return other.host == n.host && o.reference.Repairs[placementOf(other, topic)].Pausing
	})}
}

// checkUnpause checks a request of lookupd to unpause a topic.
func (o *oracle) checkUnpause(p *process, topic string) {
	if pause := p.pauses[topic]; pause != nil && pause.byOperator && !pause.ambiguous {
		o.w.failf("operator: lookupd has undone an operator's pause of %s on %s", topic, p.address)
	}
}

// isFollowingPause reports whether a repair may have paused a topic of a host that has changed its address.
func (o *oracle) isFollowingPause() bool {
	for at, repair := range o.reference.Repairs {
		host := o.w.nsqd(at.Producer).host
		if repair.Pausing && slices.ContainsFunc(o.w.moved, func(n *nsqd) bool { return n.host == host }) {
			return true
		}
	}
	return false
}

// checkUnpaused checks that lookupd has left no topic paused on a running nsqd.
func (o *oracle) checkUnpaused() {
	for _, n := range o.w.nsqds {
		for topic, pause := range n.pauses {
			if n.process != nil && !pause.byOperator {
				o.w.failf("unpaused: lookupd has left %s paused on %s", topic, n.address)
			}
		}
	}
}

// checkCreation checks a request to create a channel when it is sent. A leader that was deposed in the middle of a
// repair cannot know the deletes of its successor.
func (o *oracle) checkCreation(c nsqdClient, n *nsqd, name registry.Name) {
	index := o.w.index()
	if c.node != o.w.leader {
		index = c.ledUntil
	}
	if d, stays := o.staysDeleted(name, index); stays && !c.dead {
		o.w.failf("recreated: %s creates %v after the delete in entry %d", c.id, name, d.index)
	}
	if c.node == o.w.leader && n.has(registry.Name{Topic: name.Topic}) && !n.has(name) {
		o.checkSpread(n.process, name)
	}
}
