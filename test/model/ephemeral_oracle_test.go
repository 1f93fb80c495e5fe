package model_test

import (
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
		if c.Lost || !o.predates(c.Session, o.w.nsqd(c.Producer).process) {
			return
		}
		for _, name := range o.reference.Held(holderOf(c.Producer, c.Session.Node)) {
			o.mistakenForDeleted[name.Topic] = successor
		}
	}
}

// topicNotFound is called when a leader finds that a process lacks a topic. If the registry has not noticed a restart
// yet, the leader takes that for evidence about the earlier process.
func (o *oracle) topicNotFound(p *process, topic string) {
	for h, session := range o.reference.Sessions {
		if h.Producer == p.id() && o.predates(session.ID, p) {
			o.mistakenForDeleted[topic] = successor
		}
	}
}

// predates reports whether a session was opened before a process started. p is nil if none is running.
func (o *oracle) predates(session registry.SessionID, p *process) bool {
	return p != nil && o.openedAt[session] < p.startedAt
}
