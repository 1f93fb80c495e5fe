package model_test

import (
	"cmp"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
)

// actor is whoever causes a change on an nsqd.
type actor string

const (
	byClient  actor = "a client" // This includes operators, and nsqd itself when it fetches channels.
	byLookupd actor = "lookupd"
	byDisk    actor = "the disk"
)

// topic is the message queue of a topic on an nsqd. It outlasts a restart if the topic is on the disk.
type topic struct {
	createdAt time.Duration
	fetching  bool      // nsqd delivers nothing until it has requested the channels.
	backlog   []message // The waiting messages, oldest first.
	// These cover only the running process.
	published        uint64
	firstPublishedAt time.Duration
	entitlement
}

// message waits in a topic.
type message struct {
	publishedAt time.Duration
	onDisk      bool
}

// close is called when nsqd stops. It writes the messages in its memory to disk, unless it crashes.
func (t *topic) close(crash bool) {
	t.backlog = slices.DeleteFunc(t.backlog, func(m message) bool { return crash && !m.onDisk })
	for i := range t.backlog {
		t.backlog[i].onDisk = true
	}
	t.published, t.firstPublishedAt = 0, 0
}

// countOnDisk counts the messages that wait on the disk, by whether this process or an earlier one has received them.
func (p *process) countOnDisk(t *topic) (own, earlier int) {
	for _, m := range t.backlog {
		switch {
		case m.publishedAt < p.startedAt:
			earlier++
		case m.onDisk:
			own++
		}
	}
	return own, earlier
}

func isDurableChannel(name registry.Name) bool {
	return name.Channel != "" && !registry.IsEphemeral(name.Channel)
}

func (p *process) hasDurableChannel(topic string) bool {
	return slices.ContainsFunc(p.sortedNames(), func(name registry.Name) bool {
		return name.Topic == topic && isDurableChannel(name)
	})
}

// publish adds a message to a topic, if the process has it.
func (p *process) publish(topic string) {
	t := p.topics[topic]
	if t == nil || p.exiting {
		return
	}
	t.backlog = append(t.backlog, message{p.w.now(), p.hasNoMemoryQueue && !registry.IsEphemeral(topic)})
	t.published, t.firstPublishedAt = t.published+1, cmp.Or(t.firstPublishedAt, p.w.now())
	p.pump(topic, byClient)
}

// pump hands the waiting messages to the channels that exist now. A channel that is created later never gets them.
func (p *process) pump(topic string, by actor) {
	t := p.topics[topic]
	if t == nil || t.fetching || p.pauses[topic] != nil || !p.hasChannels(topic) {
		return
	}
	for _, m := range t.backlog {
		p.w.oracle.checkDelivery(p, topic, m.publishedAt, by)
	}
	t.backlog = nil
}
