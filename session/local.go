package session

import (
	"maps"
	"slices"

	"github.com/lookupd/lookupd/internal/fallback"
	"github.com/lookupd/lookupd/registry"
)

// Local returns what this peer's connections have declared, for responses without a quorum.
func (m *Manager) Local() fallback.Source { return localSource{m} }

type localSource struct{ m *Manager }

func (l localSource) All() map[registry.ProducerID]fallback.NSQD {
	l.m.mu.Lock()
	ids := slices.AppendSeq(slices.Collect(maps.Keys(l.m.sessions)), maps.Keys(l.m.departed))
	l.m.mu.Unlock()
	return l.collect(ids, "")
}

func (l localSource) Topic(topic string, also []registry.ProducerID) map[registry.ProducerID]fallback.NSQD {
	ids := slices.Clone(also)
	l.m.mu.Lock()
	for _, c := range l.m.byTopic[topic] {
		ids = append(ids, c.s.producer)
	}
	l.m.mu.Unlock()
	return l.collect(ids, topic)
}

func (l localSource) WaitingChannels(topic string) (waiting []string) {
	if !l.m.cfg.Cluster.DiskLow() {
		return nil
	}
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	for _, c := range l.m.byTopic[topic] {
		for _, channel := range c.declared.topics[topic] {
			if c.s.waiting[registry.Name{Topic: topic, Channel: channel}] {
				waiting = append(waiting, channel)
			}
		}
	}
	return waiting
}

// collect describes the nsqds with one topic, or with all topics if that is "".
func (l localSource) collect(ids []registry.ProducerID, topic string) map[registry.ProducerID]fallback.NSQD {
	nsqds := map[registry.ProducerID]fallback.NSQD{}
	for _, id := range ids {
		if _, done := nsqds[id]; done {
			continue
		}
		if nsqd, known := l.describe(id, topic); known {
			nsqds[id] = nsqd
		}
	}
	return nsqds
}

// describe takes the mutex for one nsqd at a time, because every PING needs it too.
func (l localSource) describe(id registry.ProducerID, topic string) (nsqd fallback.NSQD, known bool) {
	m := l.m
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.sessions[id]
	if s == nil || len(s.connections) == 0 || s.silent {
		// An nsqd that left before the outage may have moved to another peer. The state knows better.
		d, departed := m.departed[id]
		return fallback.NSQD{Gone: true, Complete: true}, s != nil || departed && m.leftDuringOutage(d)
	}
	nsqd = fallback.NSQD{Topics: map[string][]string{}, Complete: m.now()-s.lastDeclared >= quietPeriod}
	for _, c := range s.connections {
		// nsqd sends neither PING nor UNREGISTER during its initial registration.
		nsqd.Info, nsqd.Complete = c.info, nsqd.Complete || c.pinged || c.unregistered
		if topic == "" {
			for name, channels := range c.declared.topics {
				nsqd.Topics[name] = append(nsqd.Topics[name], channels...)
			}
		} else if channels, ok := c.declared.topics[topic]; ok {
			nsqd.Topics[topic] = append(nsqd.Topics[topic], channels...)
		}
	}
	return nsqd, true
}

func (m *Manager) leftDuringOutage(d departed) bool {
	return m.now()-d.at < m.availability.UnavailableFor()
}

// unindexLocked removes the connection from Manager.byTopic for one topic.
func (c *Connection) unindexLocked(topic string) {
	index := c.s.m.byTopic
	index[topic] = slices.DeleteFunc(index[topic], func(other *Connection) bool { return other == c })
	if len(index[topic]) == 0 {
		delete(index, topic)
	}
}
