package model_test

import (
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
	fetching  bool            // nsqd delivers nothing until it has requested the channels.
	backlog   []time.Duration // When each waiting message was published.
	entitlement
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
	if t := p.topics[topic]; t != nil && !p.exiting {
		t.backlog = append(t.backlog, p.w.now())
		p.pump(topic, byClient)
	}
}

// pump hands the waiting messages to the channels that exist now. A channel that is created later never gets them.
func (p *process) pump(topic string, by actor) {
	t := p.topics[topic]
	if t == nil || t.fetching || p.pauses[topic] != nil || !p.hasChannels(topic) {
		return
	}
	for _, publishedAt := range t.backlog {
		p.w.oracle.checkDelivery(p, topic, publishedAt, by)
	}
	t.backlog = nil
}
