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
	nsqds := make(map[registry.ProducerID]fallback.NSQD, len(ids))
	for _, id := range ids {
		topics := map[string][]string{}
		nsqd, known := l.describe(id, func(c *Connection) {
			for topic, channels := range c.declared.topics {
				topics[topic] = append(topics[topic], channels...)
			}
		})
		if known {
			nsqd.Topics = topics
			nsqds[id] = nsqd
		}
	}
	return nsqds
}

func (l localSource) Topic(topic string, also []registry.ProducerID) []fallback.TopicNSQD {
	l.m.mu.Lock()
	ids := append(make([]registry.ProducerID, 0, len(also)+len(l.m.byTopic[topic])), also...)
	for _, c := range l.m.byTopic[topic] {
		ids = append(ids, c.s.producer)
	}
	l.m.mu.Unlock()
	slices.Sort(ids)
	ids = slices.Compact(ids)
	nsqds := make([]fallback.TopicNSQD, len(ids))
	for i, id := range ids {
		one := &nsqds[i]
		nsqd, _ := l.describe(id, func(c *Connection) {
			channels, declared := c.declared.topics[topic]
			one.Channels, one.Declared = append(one.Channels, channels...), one.Declared || declared
		})
		one.ID, one.Info, one.Complete = id, nsqd.Info, nsqd.Complete
	}
	return nsqds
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

// describe returns an nsqd without its topics, and calls visit for each of its connections. It takes the mutex
// for one nsqd at a time, because every PING needs it too.
func (l localSource) describe(id registry.ProducerID, visit func(*Connection)) (nsqd fallback.NSQD, known bool) {
	m := l.m
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.sessions[id]
	if s == nil || len(s.connections) == 0 || s.silent {
		// An nsqd that left before the outage may have moved to another peer. The state knows better.
		d, departed := m.departed[id]
		known = s != nil || departed && m.leftDuringOutage(d)
		return fallback.NSQD{Gone: known, Complete: known}, known
	}
	nsqd.Complete = m.now()-s.lastDeclared >= quietPeriod
	for _, c := range s.connections {
		// nsqd sends neither PING nor UNREGISTER during its initial registration.
		nsqd.Info, nsqd.Complete = c.info, nsqd.Complete || c.pinged || c.unregistered
		visit(c)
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
