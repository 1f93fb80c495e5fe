package model_test

import (
	"slices"

	"github.com/lookupd/lookupd/registry"
)

// This file says when lookupd may remove a durable channel together with its ephemeral topic.

// goneWithTopicBy returns the exemption by which lookupd may have removed a durable channel, if there is one.
func (o *oracle) goneWithTopicBy(name registry.Name) (_ exemption, found bool) {
	topic := registry.Name{Topic: name.Topic}
	// An UNREGISTER at a shutdown looks like a deletion once an nsqd really deletes the topic.
	unregistered := o.unregisteredAtExit[name] || o.unregisteredAtExit[topic]
	looksDeleted := unregistered && o.deletedOnNSQD[topic]
	switch {
	case !isEphemeral(topic):
		return "", false
	case o.deletedOnNSQD[name] || looksDeleted:
		return goneWithTopic, true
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
		if c.Channel != "" || !o.unregisteredAtExit[topic] {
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
