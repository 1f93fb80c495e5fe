package session

import (
	"net/netip"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
)

// An nsqd that creates a topic asks each peer for the topic's channels, and creates them before
// the first message. If it cannot, consumers miss messages, and nothing else shows it.

const (
	askTimeout = 10 * time.Second // after it declares the topic, if not before
	maxAsks    = 10_000           // that are remembered
)

// ask is a client's question for the channels of a topic.
type ask struct {
	topic string
	from  netip.Addr
}

// ChannelsAsked notes that a client has asked for the channels of a topic.
func (m *Manager) ChannelsAsked(topic string, from netip.Addr) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.asks) >= maxAsks {
		clear(m.asks)
		m.asksSince = m.now()
	}
	m.asks[ask{topic, from}] = true
}

// WithoutChannels returns the nsqds that have not asked this peer for the channels of the latest
// topic that they created, sorted. It names none that may have asked: the address may be another
// than that of nsqd's connection, unless another nsqd has it.
func (m *Manager) WithoutChannels() (found []registry.ProducerID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var suspects []*Connection
	for _, s := range m.sessions {
		for _, c := range s.connections {
			if c.created != "" && c.createdAt > m.asksSince && m.now()-c.createdAt > askTimeout &&
				!m.asks[ask{c.created, c.address}] {
				suspects = append(suspects, c)
			}
		}
	}
	if len(suspects) == 0 { // Every status request gets here, so the usual case must not allocate.
		return nil
	}
	nsqds, asked := map[netip.Addr]bool{}, map[string]bool{}
	for _, s := range m.sessions {
		for _, c := range s.connections {
			nsqds[c.address] = true
		}
	}
	for a := range m.asks {
		asked[a.topic] = asked[a.topic] || !nsqds[a.from]
	}
	for _, c := range suspects {
		if !asked[c.created] {
			found = append(found, c.s.producer)
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}
