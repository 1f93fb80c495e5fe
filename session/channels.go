package session

import (
	"net/netip"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
)

const (
	// requestTimeout is how long after its REGISTER of a new topic an nsqd may take to request the topic's channels.
	requestTimeout = 10 * time.Second
	maxRequests    = 10_000
)

// channelRequests records who has requested /channels. An nsqd that creates a topic does so at each peer. If it cannot,
// consumers miss messages, and nothing else shows that.
type channelRequests struct {
	seen    map[channelRequest]bool
	cleared time.Time // cleared is when seen was last emptied.
}

type channelRequest struct {
	topic string
	from  netip.Addr
}

// newTopic is the latest topic that a connection has declared after its initial registration.
type newTopic struct {
	name string
	at   time.Time
}

// isOverdue reports whether the nsqd at an address should have requested the channels of a new topic, and has not.
func (r *channelRequests) isOverdue(t newTopic, from netip.Addr) bool {
	if !t.at.After(r.cleared) { // The request may have been forgotten.
		return false
	}
	return time.Since(t.at) > requestTimeout && !r.seen[channelRequest{t.name, from}]
}

// ChannelsAsked notes that a client has requested the channels of a topic.
func (m *Manager) ChannelsAsked(topic string, from netip.Addr) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.requests.seen) >= maxRequests {
		clear(m.requests.seen)
		m.requests.cleared = time.Now()
	}
	m.requests.seen[channelRequest{topic, from}] = true
}

// WithoutChannels returns the nsqds that have not requested the channels of their latest new topic from this peer,
// sorted. A request from an address that no nsqd connects from counts for all, because nsqd may use another route.
func (m *Manager) WithoutChannels() (found []registry.ProducerID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var suspects []*Connection
	for _, s := range m.sessions {
		for _, c := range s.connections {
			if m.requests.isOverdue(c.newTopic, c.address) {
				suspects = append(suspects, c)
			}
		}
	}
	if len(suspects) == 0 { // Every status request gets here, so the usual case must not allocate.
		return nil
	}
	nsqds, requested := map[netip.Addr]bool{}, map[string]bool{}
	for _, s := range m.sessions {
		for _, c := range s.connections {
			nsqds[c.address] = true
		}
	}
	for r := range m.requests.seen {
		requested[r.topic] = requested[r.topic] || !nsqds[r.from]
	}
	for _, c := range suspects {
		if !requested[c.newTopic.name] {
			found = append(found, c.s.producer)
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}
