package model_test

import (
	"cmp"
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
// already.
func (o *oracle) expectChannels(p *process, topic registry.Name) {
	w := o.w
	declared := func(r *registration) bool { return r.info.ID() == p.id() && r.declaredSince(w.now()-time.Second) }
	if p.httpBlocks > 0 || o.reference.Offers(p.id(), topic) || slices.ContainsFunc(o.registrations[topic], declared) {
		return
	}
	if w.repairMode == repairOn || o.isNewOnStartingNSQD(p, topic.Topic) {
		p.expected[topic.Topic] = w.now()
	}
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
			if p.pauses[topic] != nil || !w.lists(n.id(), topic) {
				continue
			}
			delete(p.expected, topic)
			promise := ruleRepaired
			if w.repairMode != repairOn {
				promise = ruleStarting
			}
			if promise == ruleStarting && !o.deservesDefaultRepair(p, topic, at) {
				continue
			}
			if o.faultlessSince(n, at-settleTime) {
				o.countWaived(p, topic)
			}
			for name, since := range p.topics[topic].owed {
				if since > at || !o.faultlessSince(n, at-settleTime) {
					continue
				}
				o.checked(promise)
				switch {
				case p.has(name):
				case o.isListedAsLateHost(p):
					o.exempt(lateSession)
				default:
					o.violated(promise, "lookups return %s, which lacks %v", n.address, name)
				}
			}
		}
	}
}

// trackRepair is called after a command was applied to the reference.
func (o *oracle) trackRepair(c registry.Command, proposedAt time.Duration) {
	step, _ := c.(registry.AdvanceRepair)
	if step.Step == registry.RepairPause || step.Step == registry.RepairFill {
		o.trackIntent(reference.Placement{Topic: step.Topic, Producer: step.Producer})
	}
	if step.Step != registry.RepairPause {
		return
	}
	// nsqd cannot pause conditionally, so lookupd's own pause begins when it reads the topic.
	at := reference.Placement{Topic: step.Topic, Producer: step.Producer}
	for _, n := range o.w.nsqds {
		pause := n.pauses[step.Topic]
		if pause == nil {
			continue
		}
		isUnseen := pause.seenAt == 0 || pause.seenAt > proposedAt
		followsRead := pause.precedingReadAt > 0 && proposedAt < pause.precedingReadAt+repairTime
		if isUnseen && followsRead && o.isOnHost(at, loggedRepair{hostname: step.Hostname}, n) {
			pause.ambiguous = true
		}
	}
}

// checkRepairRows checks after each entry that the registry shows the repairs that the log allows.
func (o *oracle) checkRepairRows() {
	w := o.w
	if err := o.repairs.checkIntents(w.head.View); err != nil {
		o.violated(ruleIntent, "%v", err)
	}
	if err := o.repairs.checkHidden(w.head.View); err != nil {
		o.violated(ruleHidden, "%v", err)
	}
	for at, r := range o.repairs.repairs {
		if r.hiddenSince == w.index() {
			o.checked(ruleHidden)
			o.checkHiddenLater(at, r.hiddenSince)
		}
	}
}

// checkHiddenLater checks that the repair that was requested at an index stops hiding its nsqd in time.
func (o *oracle) checkHiddenLater(at reference.Placement, index uint64) {
	w := o.w
	w.after(maxHiddenTime, func() {
		if o.repairs.repairs[at].hiddenSince != index {
			return
		}
		// Slow messages may still be on their way when a fault ends.
		if since, healthy := o.healthySince[w.leader]; healthy && since+maxSlowDelay+maxHiddenTime <= w.now() {
			o.violated(ruleHidden, "lookups of %s still omit %s for the repair of entry %d",
				at.Topic, at.Producer, index)
		}
		o.checkHiddenLater(at, index)
	})
}

// hasRepair reports whether a repair of a topic meets a condition, at any address that the host of an nsqd has had.
func (o *oracle) hasRepair(n *nsqd, topic string, condition func(loggedRepair) bool) bool {
	for at, r := range o.repairs.all {
		if at.Topic == topic && o.isOnHost(at, r, n) && condition(r) {
			return true
		}
	}
	return false
}

// isOnHost reports whether a repair that is under way concerns the host of an nsqd. Before cluster format 8 the log has
// only its address.
func (o *oracle) isOnHost(at reference.Placement, r loggedRepair, n *nsqd) bool {
	return cmp.Or(r.hostname, o.w.nsqd(at.Producer).hostname()) == n.hostname()
}

// operatorPause returns the pause that an operator begins now.
func (o *oracle) operatorPause(n *nsqd, topic string) *pause {
	hasIntent := o.hasRepair(n, topic, func(r loggedRepair) bool { return r.pausing })
	return &pause{byOperator: true, precedingReadAt: n.readAt[topic], ambiguous: hasIntent}
}

// checkPause checks a request of lookupd to pause a topic, when it arrives. Without an intent in the log, no later
// leader would undo the pause.
func (o *oracle) checkPause(p *process, topic string) {
	o.pauses++
	o.checked(ruleIntent)
	switch {
	case o.hasRepair(p.nsqd, topic, func(r loggedRepair) bool { return r.pausing }):
	case o.isRepairedAsEarlierHost(p, topic):
		o.exempt(undatedSession)
	default:
		o.violated(ruleIntent, "lookupd pauses %s on %s without an intent in the log", topic, p.address)
	}
}

// checkUnpause checks a request of lookupd to unpause a topic.
func (o *oracle) checkUnpause(p *process, topic string) {
	switch pause := p.pauses[topic]; {
	case pause == nil || !pause.byOperator:
	case pause.ambiguous:
		o.exempt(overlappingPauses)
	default:
		o.violated(ruleOperator, "lookupd has undone an operator's pause of %s on %s", topic, p.address)
	}
}

// isFollowingPause reports whether a repair may have paused a topic of a host that has changed its address.
func (o *oracle) isFollowingPause() bool {
	for at, repair := range o.repairs.all {
		hasMoved := func(n *nsqd) bool { return n.id() != at.Producer && o.isOnHost(at, repair, n) }
		if repair.pausing && (repair.moved || slices.ContainsFunc(o.w.nsqds, hasMoved)) {
			return true
		}
	}
	return false
}

// checkSettled checks that no repair remains for a running nsqd that the leader can reach. A leader without
// -repair-channels does not retry a repair that has failed.
func (o *oracle) checkSettled() {
	w := o.w
	if o.pauses > 0 {
		o.checked(ruleSettled)
	}
	for _, task := range w.head.Repairs() {
		n := w.nsqd(task.NSQD.ID())
		isRetried := w.leader.repairs || task.Pausing || task.Hidden
		if n.process != nil && n.hostname() == task.NSQD.Hostname && n.httpBlocks == 0 && isRetried {
			o.violated(ruleSettled, "the repair of %s on %s has not ended: %+v", task.Topic, n.address, task)
		}
	}
}

// checkUnpaused checks that lookupd has left no topic paused on a running nsqd, or names a pause that it cannot undo.
func (o *oracle) checkUnpaused() {
	if o.pauses > 0 {
		o.checked(ruleUnpaused)
	}
	for _, n := range o.w.nsqds {
		for topic, pause := range n.pauses {
			isUndoable := !pause.orphaned && n.httpBlocks == 0
			switch {
			case n.process == nil || pause.byOperator:
			case pause.lostBy != "":
				o.exempt(pause.lostBy)
			case isUndoable:
				o.violated(ruleUnpaused, "lookupd has left %s paused on %s", topic, n.address)
			case !o.isNamed(n, topic):
				o.violated(ruleUnpaused, "lookupd has left %s paused on %s, and does not say so", topic, n.address)
			case pause.orphaned:
				o.exempt(movedInRepair)
			}
		}
	}
}

// checkCreation checks a request to create a channel when it is sent. A leader that was deposed in the middle of a
// repair cannot know the deletes of its successor.
func (o *oracle) checkCreation(c network, n *nsqd, name registry.Name) {
	index := o.w.index()
	if c.node != o.w.leader {
		index = c.ledUntil
	}
	if o.deletedBetween(name, 0, index) {
		o.checked(ruleRecreated)
	}
	if d, stays := o.staysDeleted(name, index); stays && !c.dead {
		o.violated(ruleRecreated, "%s creates %v after the delete in entry %d", c.id, name, d.index)
	}
	if c.node == o.w.leader && n.has(registry.Name{Topic: name.Topic}) && !n.has(name) {
		o.checkSpread(n.process, name)
	}
}
