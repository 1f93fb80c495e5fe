package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/text"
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
}

// ConsumerHost counts a channel's connections from one host name, as the consumers report it.
type ConsumerHost struct {
	Hostname    string `json:"hostname"`
	Connections int    `json:"connections"`
}

// Subject returns "TOPIC/CHANNEL", or the topic alone.
func (c ChannelFlow) Subject() string { return strings.TrimSuffix(c.Topic+"/"+c.Channel, "/") }

// measurement is a ChannelFlow with the details that only the verdict needs.
type measurement struct {
	ChannelFlow
	hosts     map[string]hostUse
	growth    int64  // growth is the change of the backlog.
	everUsed  bool   // everUsed is true if the topic has received a message since one of the nsqds started.
	isSampled bool   // isSampled is true if a consumer has a sample rate.
	holder    string // holder describes a connection that kept its messages, and responded to none.
}

// hostUse sums up a channel's connections from one host name.
type hostUse struct {
	connections int
	finished    int64
}

// publishedBetween returns the number of messages that a topic received between two samples.
func publishedBetween(before, after nsqstats.Topic) int64 {
	if after.Messages < before.Messages { // The topic was deleted and created again.
		return int64(after.Messages)
	}
	return int64(after.Messages - before.Messages)
}

func (m *measurement) add(before, topic nsqstats.Topic, flow nsqstats.Flow) {
	m.Published, m.everUsed = m.Published+publishedBetween(before, topic), m.everUsed || topic.Messages > 0
	m.Finished += flow.Finished
	m.Requeued += flow.Requeued
	m.TimedOut += flow.TimedOut
	m.Backlog += topic.Depth + flow.After.Unread()
	m.InFlight += flow.After.InFlight
	m.Deferred += flow.After.Deferred
	m.growth += topic.Depth + flow.After.Unread() - before.Depth - flow.Before.Unread()
	for _, c := range flow.Consumers {
		use := m.hosts[c.Host()]
		m.hosts[c.Host()] = hostUse{use.connections + 1, use.finished + c.Finished - c.Before.Finished}
		m.isSampled = m.isSampled || c.SampleRate > 0
		if isHolding(c) {
			m.holder = c.String()
		}
	}
}

// measurements holds one measurement for each selected channel.
type measurements map[registry.Name]*measurement

// measure sums up the samples of all nsqds that have two, even of those that consumers cannot find.
func measure(nsqds []NSQD, channel string) measurements {
	all, partial := measurements{}, map[string]bool{}
	of := func(topic, channel string) *measurement {
		name := registry.Name{Topic: topic, Channel: channel}
		if all[name] == nil {
			all[name] = &measurement{
				ChannelFlow: ChannelFlow{Topic: topic, Channel: channel}, hosts: map[string]hostUse{},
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
				of(topic.Name, "").add(before[topic.Name], topic, nsqstats.Flow{})
			}
			for _, c := range topic.Channels {
				if channel == "" || c.Name == channel {
					earlier, _ := before[topic.Name].Channel(c.Name)
					of(topic.Name, c.Name).add(before[topic.Name], topic, nsqstats.FlowBetween(earlier, c))
				}
			}
		}
	}
	for _, m := range all {
		m.Partial, m.Consumers = partial[m.Topic], []ConsumerHost{}
		for _, host := range slices.Sorted(maps.Keys(m.hosts)) {
			m.Consumers = append(m.Consumers, ConsumerHost{Hostname: host, Connections: m.hosts[host].connections})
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

// verdictWithoutFindings says that all is well only if messages were published and finished in every channel, and
// nothing else is worth knowing. Otherwise it says what was seen, since only the operator knows what is normal.
func (e Evidence) verdictWithoutFindings(nsqds []NSQD, all measurements) string {
	switch {
	case len(e.NSQDs) == 0:
		return "There is nothing to examine: " + noNSQDConnected + ".\n  -> " + connectNSQDs
	case len(all) == 0:
		return "There is nothing to examine: no nsqd in use has a channel."
	}
	seen := slices.Concat(e.describeSilence(all), e.describeOddities(all), e.describeSharing(all),
		e.describeDrains(nsqds))
	flowing := all.where(func(m *measurement) bool { return m.Published > 0 && m.Finished > 0 })
	channels := fmt.Sprintf("%d of %d channels", len(flowing), len(all))
	if len(all) == 1 && len(flowing) == 1 {
		channels = flowing[0].Subject()
	}
	if len(seen) == 0 {
		return "All is well: messages were published and finished in " + channels + "."
	}
	if len(flowing) > 0 {
		seen = slices.Insert(seen, 0, "Messages were published and finished in "+channels+".")
	}
	return strings.Join(append(seen, "No fault was found between the nsqds and the consumers."), "\n")
}

// describeSilence returns the lines about the topics to which nothing was published.
func (e Evidence) describeSilence(all measurements) (lines []string) {
	active, used := map[string]bool{}, map[string]bool{}
	for _, m := range all {
		active[m.Topic], used[m.Topic] = active[m.Topic] || m.Published > 0, used[m.Topic] || m.everUsed
	}
	var idle, unused []string
	for _, topic := range slices.Sorted(maps.Keys(active)) {
		if !used[topic] {
			unused = append(unused, topic)
		} else if !active[topic] {
			idle = append(idle, topic)
		}
	}
	if len(idle) > 0 {
		lines = append(lines, fmt.Sprintf("Nothing was published to %s in %v.", text.List(idle), e.Interval))
	}
	if len(unused) > 0 {
		lines = append(lines,
			"Nothing has been published to "+text.List(unused)+" since the nsqds created it, or last started.")
		if e.Similar != "" {
			lines = append(lines, "A topic with a similar name exists: "+e.Similar+".")
		}
	}
	if len(lines) > 0 {
		lines = append(lines, "  -> If you expect messages, check the publishers: their logs, the topic's name, "+
			"and whether their nsqds are in "+text.Command[string]("nsqd list"))
	}
	return lines
}

// describeOddities returns a line for each observation that is normal in some setups, and the incident in others.
func (e Evidence) describeOddities(all measurements) (lines []string) {
	for _, oddity := range []struct {
		format string
		holds  func(*measurement) bool
	}{
		{"No message was finished in %s, although some were published.", func(m *measurement) bool {
			return m.Published > 0 && m.Finished == 0
		}},
		{"The backlog grew in %s.", func(m *measurement) bool { return m.growth > max(noise, m.Published/10) }},
		{"Messages were requeued in %s.", func(m *measurement) bool { return m.Requeued > 0 }},
		{"Messages timed out in %s.", func(m *measurement) bool { return m.TimedOut > 0 }},
		{"Messages are deferred until later in %s.", func(m *measurement) bool { return m.Deferred > 0 }},
		{"nsqd discards messages in %s, because a consumer has a sample_rate.", func(m *measurement) bool {
			return m.isSampled
		}},
	} {
		var names []string
		for _, m := range all.where(oddity.holds) {
			names = append(names, m.Subject())
		}
		if len(names) > 0 {
			lines = append(lines, fmt.Sprintf(oddity.format, text.List(names)))
		}
	}
	if held := all.where(func(m *measurement) bool { return m.holder != "" }); len(held) > 0 {
		lines = append(lines,
			fmt.Sprintf("%s held messages of %s and finished none.", held[0].holder, held[0].Subject()),
			"  -> To tell slow from stuck, run: "+e.rerun(e.Name))
	}
	return lines
}

// describeSharing says how the hosts of a selected topic's consumers divided its messages. That a channel flows does
// not mean that the consumer in question gets anything.
func (e Evidence) describeSharing(all measurements) (lines []string) {
	if e.Name.Topic == "" {
		return nil
	}
	shared := all.where(func(m *measurement) bool { return len(m.hosts) > 1 && m.Finished > 0 })
	for _, m := range shared[:min(len(shared), maxExplained)] {
		shares := slices.SortedFunc(maps.Keys(m.hosts), func(a, b string) int {
			return cmp.Or(cmp.Compare(m.hosts[b].finished, m.hosts[a].finished), cmp.Compare(a, b))
		})
		for i, host := range shares {
			shares[i] = fmt.Sprintf("%s finished %d", host, m.hosts[host].finished)
		}
		lines = append(lines, fmt.Sprintf("Each message of %s goes to only one of its consumers: %s.",
			m.Subject(), text.List(shares)))
	}
	return lines
}

// describeDrains names the nsqds whose drain has not finished. Their messages flow, but not for much longer.
func (e Evidence) describeDrains(nsqds []NSQD) []string {
	var draining []string
	var published int64
	for _, n := range nsqds {
		if !n.Draining || n.State == registry.IsDrained {
			continue
		}
		draining = append(draining, string(n.ID))
		before := n.First.ByName()
		for _, topic := range n.Last.Topics {
			published += publishedBetween(before[topic.Name], topic)
		}
	}
	if len(draining) == 0 {
		return nil
	}
	return []string{
		fmt.Sprintf("The drain of %s has not finished. In %v, publishers sent %s there.",
			text.List(draining), e.Interval, text.Plural(int(published), "message")),
		"  -> Move any remaining publishers. If the drain is not intended, end it: " +
			text.Command("nsqd undrain", draining[0]),
	}
}
