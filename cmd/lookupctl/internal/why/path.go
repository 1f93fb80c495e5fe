package why

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

const (
	// rediscoveryTime covers the time that consumers with default settings need to find a restarted nsqd.
	rediscoveryTime = 2 * time.Minute
	// abandonedAge is how long messages must have waited before a channel without consumers counts as abandoned.
	abandonedAge = 7 * 24 * time.Hour
)

// paths follows messages from each topic of each nsqd to the consumers, and collects the steps that are broken.
type paths struct {
	Evidence
	topics   map[string]*topicUse
	channels map[registry.Name]*channelUse
	faults   map[faultKey]*fault
	measured measurements
}

// topicUse describes a topic across all nsqds.
type topicUse struct {
	nsqds     int
	listed    int // the number of nsqds that a lookup returns
	channels  []string
	unsampled bool // whether the statistics of some nsqd are unknown
}

// channelUse describes a channel across all nsqds.
type channelUse struct {
	consumers int
	ready     map[process]bool // the consumers that have a RDY count on some nsqd
}

// process identifies a consumer across its connections, as well as nsqd's statistics allow.
type process struct{ hostname, id, userAgent string }

func processOf(c nsqstats.Client) process { return process{c.Host(), c.ID, c.UserAgent} }

type faultKey struct {
	cause Cause
	registry.Name
}

// fault is one broken step of a topic or channel, summed over the nsqds on which it is broken.
type fault struct {
	faultKey
	nsqds     []NSQD
	consumer  consumerFlow // one of the consumers at fault
	restarted bool         // whether one of the nsqds has just started
	isStale   bool         // whether messages are known to have waited for abandonedAge
	isRead    bool         // whether a topic that lookups omit has consumers nevertheless

	waiting nsqstats.Count

	arrived, finished, requeued, timedOut, dropped int64
}

func tracePaths(e Evidence, nsqds []NSQD, measured measurements) *paths {
	p := &paths{
		Evidence: e, topics: map[string]*topicUse{}, channels: map[registry.Name]*channelUse{},
		faults: map[faultKey]*fault{}, measured: measured,
	}
	for _, n := range nsqds {
		p.count(n)
	}
	for _, n := range nsqds {
		// If the nsqd itself is at fault, advice about its consumers would mislead.
		_, cutOff := n.contactProblem(e.Network)
		if cutOff || n.State != registry.IsFound || n.First.StartTime != n.Last.StartTime {
			continue
		}
		before := n.First.ByName()
		for _, topic := range n.Last.Topics {
			p.traceTopic(n, before[topic.Name], topic)
		}
		if e.Name.Topic != "" && len(n.Last.Topics) == 0 {
			p.add(CauseStatsUnavailable, registry.Name{Topic: e.Name.Topic}, n, nsqstats.Count{})
		}
	}
	return p
}

func (p *paths) topic(name string) *topicUse {
	if p.topics[name] == nil {
		p.topics[name] = &topicUse{}
	}
	return p.topics[name]
}

// count adds an nsqd to the totals of its topics and channels.
func (p *paths) count(n NSQD) {
	for name, state := range n.Topics {
		use := p.topic(name)
		use.unsampled = use.unsampled || n.HTTPErr != nil
		if use.nsqds++; state == registry.IsFound {
			use.listed++
		}
	}
	for _, topic := range n.Last.Topics {
		use := p.topic(topic.Name)
		if n.Topics[topic.Name] == "" {
			use.nsqds++
		}
		for _, c := range topic.Channels {
			name := registry.Name{Topic: topic.Name, Channel: c.Name}
			if p.channels[name] == nil {
				p.channels[name], use.channels = &channelUse{ready: map[process]bool{}}, append(use.channels, c.Name)
			}
			p.channels[name].consumers += len(c.Clients)
			for _, consumer := range c.Clients {
				if consumer.Ready > 0 {
					p.channels[name].ready[processOf(consumer)] = true
				}
			}
		}
	}
}

func (p *paths) add(cause Cause, name registry.Name, n NSQD, waiting nsqstats.Count) *fault {
	key := faultKey{cause, name}
	if p.faults[key] == nil {
		p.faults[key] = &fault{faultKey: key}
	}
	f := p.faults[key]
	f.nsqds, f.waiting = append(f.nsqds, n), f.waiting.Plus(waiting)
	return f
}

// traceTopic follows one topic of one nsqd. before is the zero value if the topic was created between the samples.
func (p *paths) traceTopic(n NSQD, before, topic nsqstats.Topic) {
	name, use := registry.Name{Topic: topic.Name}, p.topic(topic.Name)
	unread := nsqstats.Stats{Topics: []nsqstats.Topic{topic}}.Backlog(p.Name.Channel)
	switch state := n.Topics[topic.Name]; {
	case before.Name == "" && p.Name.Topic == "":
		return // Consumers have had no time to find it.
	case state == "":
		cause := CauseTopicUnregistered
		if _, deleted := p.deletion(topic.Name); deleted {
			cause = CauseTopicDeleted
		}
		f := p.add(cause, name, n, unread)
		f.isRead = f.isRead ||
			slices.ContainsFunc(topic.Channels, func(c nsqstats.Channel) bool { return len(c.Clients) > 0 })
		return
	case state == registry.IsTombstoned:
		if unread.N > 0 || use.listed == 0 {
			p.add(CauseTopicTombstoned, name, n, unread)
		}
		return
	case topic.Paused && IsPausedByRepair(&p.Status, n.ID, topic.Name):
		return // pauseProblems reports it, and the repair creates the channels that are missing.
	case topic.Paused:
		p.add(CauseTopicPaused, name, n, topic.Queued())
	}

	expected := use.channels
	if p.Name.Channel != "" {
		expected = []string{p.Name.Channel}
	}
	lacksChannel := false
	for _, channel := range expected {
		name := registry.Name{Topic: topic.Name, Channel: channel}
		if c, ok := topic.Channel(channel); ok {
			earlier, existed := before.Channel(channel)
			if existed && p.lacksInRegistry(channel) {
				p.add(CauseChannelUnregistered, name, n, nsqstats.Count{})
			}
			flow := flowBetween(earlier, c)
			if existed && registry.IsEphemeral(topic.Name) { // The channel does not count what its topic discards.
				flow.Arrived = max(flow.Arrived, publishedBetween(before, topic)+before.Depth-topic.Depth)
			}
			p.traceChannel(n, name, flow)
		} else if p.Name.Channel != "" || p.channels[name].consumers > 0 && !registry.IsEphemeral(channel) {
			lacksChannel = true
			p.add(CauseChannelMissing, name, n, topic.Queued())
		}
	}
	if len(topic.Channels) == 0 && !lacksChannel {
		p.add(CauseNoChannel, name, n, topic.Queued())
	}
}

// lacksInRegistry reports whether new nsqds would create the selected topic without this channel.
func (p *paths) lacksInRegistry(channel string) bool {
	return p.Topic != nil && !p.NoQuorum && !registry.IsEphemeral(channel) &&
		!slices.Contains(p.Topic.Channels, channel)
}

// traceChannel judges one channel of one nsqd, and refines the cause by what the other nsqds show.
func (p *paths) traceChannel(n NSQD, name registry.Name, flow nsqdFlow) {
	use := p.channels[name]
	isReadyElsewhere := func(c nsqstats.Client) bool { return use.ready[processOf(c)] }
	cause, consumer := judgeFlow(flow)
	switch total := p.measured[name]; {
	case (cause == CauseNone || cause == CauseBacklogGrowing) && ownTimeouts(flow) > 0 &&
		mostlyTimeOut(total.ownTimeouts, total.Finished): // One nsqd of many may have too few messages to show this.
		cause, consumer = CauseMessagesTimeOut, consumerWithMost(flow, recentTimeouts)
	case cause == CauseNone, cause == CauseNoProgress && awaitsSync(flow, p.Interval):
		return
	case cause == CauseNoConsumer && use.consumers > 0:
		cause = CauseConsumerElsewhere
	case cause == CauseConsumerNotReady && slices.ContainsFunc(flow.After.Clients, isReadyElsewhere):
		if flow.After.Depth == 0 { // Clients move their RDY count between nsqds, which is harmless so far.
			return
		}
		cause = CauseMaxInFlightLow
	}
	f := p.add(cause, name, n, flow.After.Backlog())
	mayBackOff := cause == CauseConsumerNotReady || cause == CauseMaxInFlightLow
	if len(f.nsqds) == 1 || mayBackOff && consumer.Requeued > f.consumer.Requeued {
		f.consumer = consumer
	}
	// nsqd does not report the age of messages. But a backlog that exceeds all that the channel has received since
	// the start of the process is older than the process.
	started := time.Unix(n.Last.StartTime, 0)
	uptime := p.Now.Sub(started)
	f.restarted = f.restarted || health.IsRecent(started, p.Now, rediscoveryTime)
	f.isStale = f.isStale || uptime > abandonedAge && flow.After.Unread() > flow.After.Messages+noise
	f.arrived += flow.Arrived
	f.finished += flow.Finished
	f.requeued += flow.Requeued
	f.timedOut += flow.TimedOut
	f.dropped += dropped(flow)
}

func (p *paths) problems() (all []Problem) {
	for _, key := range slices.SortedFunc(maps.Keys(p.faults), func(a, b faultKey) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Channel, b.Channel), cmp.Compare(a.cause, b.cause))
	}) {
		all = append(all, p.describe(p.faults[key]))
	}
	return all
}
