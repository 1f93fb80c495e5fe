package model_test

import (
	"maps"
	"slices"

	"github.com/lookupd/lookupd/registry"
)

// This file says when lookupd may remove a durable channel together with its ephemeral topic.

// nameOnNSQD is a topic or channel on the nsqd at one address.
type nameOnNSQD struct {
	name registry.Name
	nsqd registry.ProducerID
}

// drop is the removal of a durable channel with its ephemeral topic. It excuses the loss of earlier REGISTERs only.
type drop struct {
	index     uint64
	exemption exemption
}

// trackDrops is called after a command was applied to the reference.
func (o *oracle) trackDrops() {
	index := o.w.index()
	isGone := func(name registry.Name, _ registry.ProducerID) bool {
		return !o.reference.Exists(name.Topic, name.Channel)
	}
	for name, id := range o.lastNSQD {
		if !isDurableChannel(name) || !isGone(name, id) {
			continue
		}
		isByOperator := o.deletedBetween(name, index-1, index)
		if e, found := o.goneWithTopicBy(name); found && !isByOperator {
			o.drops[name] = drop{index: index, exemption: e}
		}
	}
	maps.DeleteFunc(o.lastNSQD, isGone)
	for name, holders := range o.reference.Names {
		if !registry.IsEphemeral(name.Topic) {
			continue
		}
		for h := range holders { // A command concerns one nsqd, so only one is left before the last one goes.
			o.lastNSQD[name] = h.Producer
		}
	}
}

// goneWithTopicBy returns the exemption by which lookupd may remove a durable channel now, if there is one.
func (o *oracle) goneWithTopicBy(name registry.Name) (_ exemption, found bool) {
	topic, last := registry.Name{Topic: name.Topic}, o.lastNSQD[name]
	// An UNREGISTER at a shutdown counts as a deletion once the topic's last nsqd really deletes the topic.
	unregistered := o.unregisteredAtExit[nameOnNSQD{name, last}] || o.unregisteredAtExit[nameOnNSQD{topic, last}]
	looksDeleted := unregistered && o.deletedOnNSQD[nameOnNSQD{topic, o.lastNSQD[topic]}]
	if o.deletedOnNSQD[nameOnNSQD{name, last}] || looksDeleted {
		return goneWithTopic, true
	}
	// An nsqd that reconnects declares its present names first, and may then still unregister an earlier topic.
	if at := (nameOnNSQD{topic, last}); o.deletedOnNSQD[at] && o.unregisteredIndex[at] > 0 {
		return earlierTopic, true
	}
	e, found := o.mistakenForDeleted[name.Topic]
	return e, found
}

// trackEphemeralTopics is called before a command is applied to the reference.
func (o *oracle) trackEphemeralTopics(c registry.Command) {
	switch c := c.(type) {
	case registry.OpenSession:
		if _, known := o.openedAt[c.Session]; !known {
			o.openedAt[c.Session] = o.w.now()
		}
	case registry.Unregister:
		topic := registry.Name{Topic: c.Topic}
		if c.Channel == "" && o.holdsChannelOfEarlierProcess(holderOf(c.Producer, c.Session.Node), c.Topic) {
			o.mistakenForDeleted[c.Topic] = undatedSession
		}
		if c.Channel != "" || !o.unregisteredAtExit[nameOnNSQD{topic, c.Producer}] {
			return
		}
		// A half-open connection of an earlier process can keep the session open after a shutdown.
		o.w.after(deletionDelay, func() {
			if o.reference.Sessions[holderOf(c.Producer, c.Session.Node)].ID == c.Session {
				o.mistakenForDeleted[c.Topic] = slowShutdown
			}
		})
	case registry.EndOrphan:
		// The leader takes what the successor at this address has unregistered for a sign that the orphan is outdated.
		if c.Lost || !o.mayBeMistaken(c.Session, o.w.nsqd(c.Producer).process) {
			return
		}
		for _, name := range o.reference.Held(holderOf(c.Producer, c.Session.Node)) {
			o.mistakenForDeleted[name.Topic] = undatedSession
		}
	}
}

// holdsChannelOfEarlierProcess reports whether a session that was opened without the start time of its process still
// holds a channel that only an earlier one has registered.
func (o *oracle) holdsChannelOfEarlierProcess(h holder, topic string) bool {
	p := o.w.nsqd(h.Producer).process
	if p != nil && o.startTimes[h] == p.startTime {
		return false
	}
	return slices.ContainsFunc(o.reference.Held(h), func(name registry.Name) bool {
		isOwn := slices.ContainsFunc(o.registrations[name], func(r *registration) bool { return r.process == p })
		return name.Topic == topic && name.Channel != "" && !isOwn
	})
}

// topicNotFound is called when a leader finds that a process lacks a topic. If the registry has the start time of this
// process, the leader takes that for evidence about a session without one too.
func (o *oracle) topicNotFound(p *process, topic string) {
	if original := o.w.nsqd(p.id()).process; p.isClone && o.isHiddenFromClone(original) {
		o.mistakenForDeleted[topic] = unreachableOriginal
		o.cloneRead(original, topic)
	}
	for h, session := range o.reference.Sessions {
		if h.Producer == p.id() && o.isDated(p, false) && o.mayBeMistaken(session.ID, p) {
			o.mistakenForDeleted[topic] = undatedSession
		}
	}
}

// mayBeMistaken reports whether a session was opened before a process started, and start times do not show that. p is
// nil if none is running.
func (o *oracle) mayBeMistaken(session registry.SessionID, p *process) bool {
	if p == nil || o.openedAt[session] >= p.startedAt {
		return false
	}
	isVerified := slices.ContainsFunc(o.streams, func(s *stream) bool { return s.process == p && !s.undated })
	start := o.startTimes[holderOf(p.id(), session.Node)]
	return !isVerified || start == 0 || start == p.startTime
}
