package why

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

// This file has the part of a diagnosis that is measured rather than judged.

// ChannelFlow is what happened in one channel between the samples, summed over its nsqds.
type ChannelFlow struct {
	Topic     string `json:"topic"`
	Channel   string `json:"channel"` // Channel is empty for the nsqds on which the topic has no channel.
	Published int64  `json:"published"`
	Finished  int64  `json:"finished"`
	Requeued  int64  `json:"requeued"`
	TimedOut  int64  `json:"timed_out"`
	// Backlog counts all unfinished messages in the last sample, including InFlight, Deferred, and those that the
	// topic has not copied to its channels yet.
	Backlog   int64          `json:"backlog"`
	InFlight  int64          `json:"in_flight"`
	Deferred  int64          `json:"deferred"`
	Consumers []ConsumerHost `json:"consumers"`
	Partial   bool           `json:"partial"` // Partial is true if an nsqd with the topic could not be measured.

	// IsLowerBound is true if Backlog lacks messages that an nsqd has not counted since a crash.
	IsLowerBound bool `json:"lower_bound,omitempty"`
}

// ConsumerHost sums up a channel's connections from one host name, as the consumers report it.
type ConsumerHost struct {
	Hostname    string `json:"hostname"`
	Connections int    `json:"connections"`
	Finished    int64  `json:"finished"`
}

// Subject returns "TOPIC/CHANNEL", or the topic alone.
func (c ChannelFlow) Subject() string { return strings.TrimSuffix(c.Topic+"/"+c.Channel, "/") }

// HasShares reports whether the Finished counts of Consumers add up to the total. They do not if a connection was
// closed between the samples, because nsqd forgets its counters.
func (c ChannelFlow) HasShares() bool {
	var sum int64
	for _, host := range c.Consumers {
		sum += host.Finished
	}
	return sum == c.Finished
}

// measurement is a ChannelFlow with the details that only the verdict needs.
type measurement struct {
	ChannelFlow
	processes map[process]processUse
	growth    int64  // growth is the change of the backlog.
	everUsed  bool   // everUsed is true if the topic has received a message since one of the nsqds started.
	isSampled bool   // isSampled is true if a consumer has a sample rate.
	holder    string // holder describes a connection that kept its messages, and responded to none.

	ownTimeouts int64 // ownTimeouts is the part of TimedOut that the connected consumers have caused.
	unsynced    int64 // unsynced is the part of InFlight that nsq_to_file holds until its next sync.
}

// processUse sums up the connections of one consumer to a channel.
type processUse struct {
	host, program string
	connections   int
	finished      int64
	wasReady      bool // wasReady is true if one of the connections had a RDY count in one of the samples.
}

// publishedBetween returns the number of messages that a topic received between two samples.
func publishedBetween(before, after nsqstats.Topic) int64 {
	if after.Messages < before.Messages { // The topic was deleted and created again.
		return int64(after.Messages)
	}
	return int64(after.Messages - before.Messages)
}

func (m *measurement) add(before, topic nsqstats.Topic, flow nsqdFlow) {
	m.Published, m.everUsed = m.Published+publishedBetween(before, topic), m.everUsed || topic.Messages > 0
	m.Finished += flow.Finished
	m.Requeued += flow.Requeued
	m.TimedOut += flow.TimedOut
	m.ownTimeouts += ownTimeouts(flow)
	backlog, earlier := topic.Queued().Plus(flow.After.Backlog()), before.Queued().Plus(flow.Before.Backlog())
	m.Backlog, m.IsLowerBound = m.Backlog+backlog.N, m.IsLowerBound || backlog.IsLowerBound
	m.InFlight += flow.After.InFlight
	m.Deferred += flow.After.Deferred
	if !backlog.IsLowerBound && !earlier.IsLowerBound {
		m.growth += backlog.N - earlier.N
	}
	for _, c := range flow.Consumers {
		use := m.processes[processOf(c.Client)]
		m.processes[processOf(c.Client)] = processUse{
			host: c.Host(), program: programOf(c.Client), connections: use.connections + 1,
			finished: use.finished + c.Finished - c.Before.Finished, wasReady: use.wasReady || !isUnready(c),
		}
		m.isSampled = m.isSampled || c.SampleRate > 0
		if isHolding(c) {
			m.holder = c.String()
		}
	}
}

// isBatching reports whether nsq_to_file holds all messages that are due until its next sync.
func (m *measurement) isBatching() bool { return m.unsynced > 0 && m.unsynced == m.Backlog-m.Deferred }

// measurements holds one measurement for each selected channel.
type measurements map[registry.Name]*measurement

// measure sums up the samples of all nsqds that have two, even of those that consumers cannot find.
func measure(nsqds []NSQD, channel string, interval time.Duration) measurements {
	all, partial := measurements{}, map[string]bool{}
	of := func(topic, channel string) *measurement {
		name := registry.Name{Topic: topic, Channel: channel}
		if all[name] == nil {
			all[name] = &measurement{
				ChannelFlow: ChannelFlow{Topic: topic, Channel: channel}, processes: map[process]processUse{},
			}
		}
		return all[name]
	}
	for _, n := range nsqds {
		if n.HTTPErr != nil || n.First.StartTime != n.Last.StartTime {
			for topic := range n.Topics {
				partial[topic] = true
			}
			continue
		}
		before := n.First.ByName()
		for _, topic := range n.Last.Topics {
			if len(topic.Channels) == 0 {
				of(topic.Name, "").add(before[topic.Name], topic, nsqdFlow{})
			}
			for _, c := range topic.Channels {
				if channel == "" || c.Name == channel {
					earlier, _ := before[topic.Name].Channel(c.Name)
					m, flow := of(topic.Name, c.Name), flowBetween(earlier, c)
					m.add(before[topic.Name], topic, flow)
					if awaitsSync(flow, interval) {
						m.unsynced += c.InFlight
					}
				}
			}
		}
	}
	for _, m := range all {
		m.Partial, m.Consumers = partial[m.Topic], []ConsumerHost{}
		hosts := map[string]ConsumerHost{}
		for _, use := range m.processes {
			sum := hosts[use.host]
			hosts[use.host] = ConsumerHost{use.host, sum.Connections + use.connections, sum.Finished + use.finished}
		}
		for _, name := range slices.Sorted(maps.Keys(hosts)) {
			m.Consumers = append(m.Consumers, hosts[name])
		}
	}
	return all
}

// flows returns the channels in the order of their findings, and the others with the largest backlog first.
func (all measurements) flows(findings []Problem) []ChannelFlow {
	rank := map[registry.Name]int{} // A name without findings has rank 0.
	for i, p := range slices.Backward(findings) {
		rank[registry.Name{Topic: p.Topic, Channel: p.Channel}] = len(findings) - i
	}
	rankOf := func(c ChannelFlow) int {
		return max(rank[registry.Name{Topic: c.Topic}], rank[registry.Name{Topic: c.Topic, Channel: c.Channel}])
	}
	flows := make([]ChannelFlow, 0, len(all))
	for _, m := range all {
		flows = append(flows, m.ChannelFlow)
	}
	slices.SortFunc(flows, func(a, b ChannelFlow) int {
		return cmp.Or(cmp.Compare(rankOf(b), rankOf(a)), cmp.Compare(b.Backlog, a.Backlog),
			cmp.Compare(b.Published, a.Published), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Channel, b.Channel))
	})
	return flows
}

// where returns the channels for which a condition holds, sorted by name.
func (all measurements) where(holds func(*measurement) bool) []*measurement {
	found := slices.DeleteFunc(slices.Collect(maps.Values(all)), func(m *measurement) bool { return !holds(m) })
	slices.SortFunc(found, func(a, b *measurement) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Channel, b.Channel))
	})
	return found
}

// subjects returns the names of the channels for which a condition holds.
func (all measurements) subjects(holds func(*measurement) bool) (names []string) {
	for _, m := range all.where(holds) {
		names = append(names, m.Subject())
	}
	return names
}
