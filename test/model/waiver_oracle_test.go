package model_test

import (
	"slices"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/model/reference"
)

// This file follows the channels that a topic would be owed if no exemption applied.

// waive ends the entitlement of a topic because of an exemption.
func (o *oracle) waive(n *nsqd, t *topic, e exemption) {
	for name := range t.owed {
		isOnDisk := n.process == nil && slices.Contains(n.disk, name)
		if !n.has(name) && !isOnDisk {
			o.waiveChannel(t.entitlement, name, e)
		}
	}
	clear(t.owed)
}

// waiveChannel ends the entitlement of a topic to one channel.
func (o *oracle) waiveChannel(t entitlement, name registry.Name, e exemption) {
	o.relax(e)
	delete(t.owed, name)
	t.waived[name] = e
}

// endWaivers is called when the registry gets a topic on an nsqd anew. If lookupd has noticed the end of an earlier
// topic before the present one got a channel, it has no excuse for mistaking one for the other.
func (o *oracle) endWaivers(at reference.Placement) {
	n := o.w.nsqd(at.Producer)
	t := n.topics[at.Topic]
	if n.process == nil || t == nil || t.hadChannel || o.hasRepair(n, at.Topic, loggedRepair.isUnderWay) {
		return
	}
	if _, looksResumed := o.looksResumed(n, at.Topic); looksResumed {
		return
	}
	for name, e := range t.waived {
		if e == earlierTopic && o.isWanted(n, name) {
			t.owed[name] = o.w.now()
			delete(t.waived, name)
		}
	}
}

// countWaived is called when a topic must have the channels that it is owed. It counts the waived ones that it lacks.
func (o *oracle) countWaived(p *process, topic string) {
	for name, e := range p.topics[topic].waived {
		if !p.has(name) {
			o.exempt(e)
		}
	}
}
