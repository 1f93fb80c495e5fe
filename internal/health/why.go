package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// TopicFacts is the evidence from which Why diagnoses a topic or one of its channels.
type TopicFacts struct {
	Name    registry.Name
	Topic   api.TopicState
	NSQDs   []TopicNSQD      // the result of TopicNSQDs, with Stats or Err filled in
	Cluster api.NSQDs        // all nsqds, with or without the topic
	History []api.PastChange // recent changes, newest first
	Now     time.Time
}

// TopicNSQD is an nsqd that has registered the topic.
type TopicNSQD struct {
	registry.ProducerInfo
	State    registry.NSQDState
	Draining bool
	Stats    nsqstats.Stats // limited to the topic
	Err      error          // why Stats is unknown
}

// TopicNSQDs returns the nsqds of a topic: first those that lookups return, then the hidden ones.
func TopicNSQDs(topic api.TopicState) (all []TopicNSQD) {
	for _, p := range topic.Producers {
		if !p.Tombstoned { // Tombstoned nsqds are also in Hidden.
			all = append(all, TopicNSQD{ProducerInfo: p.ProducerInfo, State: registry.IsFound, Draining: p.Draining})
		}
	}
	for _, p := range topic.Hidden {
		all = append(all, TopicNSQD{ProducerInfo: p.ProducerInfo, State: p.State})
	}
	return all
}

// Diagnosis is the result of Why, and the JSON output of 'lookupctl why'.
type Diagnosis struct {
	Verdict string          `json:"verdict"`
	NSQDs   []DiagnosedNSQD `json:"nsqds"`
}

// DiagnosedNSQD summarizes one nsqd.
type DiagnosedNSQD struct {
	ID        registry.ProducerID `json:"id"`
	Lookups   string              `json:"lookups"` // whether lookups return it, or why not
	Unread    int64               `json:"unread"`
	Consumers int                 `json:"consumers"`
	Error     string              `json:"error,omitempty"`
	Measured  bool                `json:"-"` // false if Unread and Consumers are unknown
}

// Why explains why consumers of a topic or channel get no messages.
func Why(f TopicFacts) Diagnosis {
	var d Diagnosis
	consumers, unread := 0, int64(0)
	for _, n := range f.NSQDs {
		row := DiagnosedNSQD{ID: n.ID(), Lookups: string(n.State), Unread: n.topic().Depth, Measured: n.Err == nil}
		if n.Draining {
			row.Lookups += ", draining"
		}
		if n.Err != nil {
			row.Error = n.Err.Error()
		}
		for _, c := range n.Stats.Channels(f.Name.Channel) {
			row.Unread, row.Consumers = row.Unread+c.Unread(), row.Consumers+len(c.Clients)
		}
		d.NSQDs, consumers, unread = append(d.NSQDs, row), consumers+row.Consumers, unread+row.Unread
	}
	// The steps follow the path of a message. Each returns "" if it finds no fault.
	d.Verdict = cmp.Or(f.unlisted(), f.unreachable(), f.paused(), f.missingChannel(), f.unconsumed(),
		fmt.Sprintf("All is well: %s of %s, and %s unread.",
			text.Plural(consumers, "connection"), Describe(f.Name), text.Plural(unread, "message")))
	if last := f.Topic.Last; last != nil {
		d.NSQDs = append(d.NSQDs, DiagnosedNSQD{ID: last.ID, Lookups: "left " + f.ago(last.Left)})
	}
	// The registry forgets the topics of an nsqd that has left, so any of those may hold the messages.
	for _, c := range f.History {
		if c.Kind != registry.NSQDRemoved || c.NSQD == "" ||
			slices.Contains(f.Cluster.Away, registry.AwayNSQD{ID: c.NSQD, Drained: true}) ||
			slices.ContainsFunc(d.NSQDs, func(n DiagnosedNSQD) bool { return n.ID == c.NSQD }) ||
			slices.ContainsFunc(f.Cluster.NSQDs, func(n registry.NSQD) bool { return n.ID() == c.NSQD }) {
			continue
		}
		when := f.ago(c.At)
		d.Verdict += fmt.Sprintf("\n%s left at %s. If it had %s, messages may wait there.",
			c.NSQD, when, Describe(f.Name))
		d.NSQDs = append(d.NSQDs, DiagnosedNSQD{ID: c.NSQD, Lookups: "left " + when})
	}
	return d
}

// Describe returns "topic T" or "channel C of topic T".
func Describe(name registry.Name) string {
	if name.Channel == "" {
		return "topic " + name.Topic
	}
	return "channel " + name.Channel + " of topic " + name.Topic
}

func (n TopicNSQD) topic() nsqstats.Topic {
	if len(n.Stats.Topics) == 0 {
		return nsqstats.Topic{}
	}
	return n.Stats.Topics[0]
}

func (f TopicFacts) ago(unixMilli int64) string {
	at := time.UnixMilli(unixMilli).In(f.Now.Location())
	return fmt.Sprintf("%s, %v ago", at.Format(time.DateTime), f.Now.Sub(at).Round(time.Second))
}

func (f TopicFacts) unlisted() string {
	none := "Consumers find no nsqd with topic " + f.Name.Topic
	switch last := f.Topic.Last; {
	case slices.ContainsFunc(f.NSQDs, func(n TopicNSQD) bool { return n.State == registry.IsFound }):
		return ""
	case len(f.NSQDs) > 0:
		n := slices.MinFunc(f.NSQDs, func(a, b TopicNSQD) int { return registry.SoonestBack(a.State, b.State) })
		return fmt.Sprintf("%s: %s is %s. %s.", none, n.ID(), n.State, map[registry.NSQDState]string{
			registry.IsDrained:    "Publish to another one, or use it again: " + text.Command("nsqd undrain", n.ID()),
			registry.IsTombstoned: "The tombstone ends by itself after -tombstone-lifetime",
			registry.IsSilent:     "It is connected, but sends nothing: look at its host and its network",
		}[n.State])
	case last != nil:
		return fmt.Sprintf("%s: the last one, %s, left at %s. Start it again.", none, last.ID, f.ago(last.Left))
	}
	return fmt.Sprintf("No nsqd has had topic %s yet. Publish a message to it.", f.Name.Topic)
}

func (f TopicFacts) unreachable() string {
	for _, n := range f.NSQDs {
		if n.State == registry.IsFound && n.Err != nil {
			return fmt.Sprintf("%s does not answer from here: %v. Check that it runs, and that consumers reach its "+
				"-broadcast-address. If they are in another network, set its address there: %s",
				n.ID(), n.Err, text.Command("nsqd address", n.ID(), "NETWORK", "HOST:PORT"))
		}
	}
	return ""
}

func (f TopicFacts) paused() string {
	const format = "The %s %s is paused on %s. Unpause it in nsqadmin."
	for _, n := range f.NSQDs {
		for _, c := range slices.Backward(n.Stats.Channels(f.Name.Channel)) {
			if c.Paused {
				return fmt.Sprintf(format, "channel", c.Name, n.ID())
			}
		}
		if n.topic().Paused {
			return fmt.Sprintf(format, "topic", f.Name.Topic, n.ID())
		}
	}
	return ""
}

func (f TopicFacts) missingChannel() string {
	const next = "Check the consumer's lookupd addresses and its log."
	for _, n := range f.NSQDs {
		if f.Name.Channel != "" && n.Err == nil && len(n.Stats.Channels(f.Name.Channel)) == 0 {
			return fmt.Sprintf("%s has no %s: no consumer has connected to it yet. %s", n.ID(), Describe(f.Name), next)
		}
	}
	if !slices.ContainsFunc(f.NSQDs, func(n TopicNSQD) bool { return len(n.topic().Channels) > 0 }) {
		return fmt.Sprintf("Topic %s has no channel yet: no consumer has connected. %s", f.Name.Topic, next)
	}
	return ""
}

// unconsumed reports the channel that has the largest backlog on nsqds where it has no consumer.
func (f TopicFacts) unconsumed() string {
	nsqds, backlog, worst := map[string][]string{}, map[string]int64{}, ""
	for _, n := range f.NSQDs {
		for _, c := range n.Stats.Channels(f.Name.Channel) {
			if len(c.Clients) == 0 {
				nsqds[c.Name] = append(nsqds[c.Name], string(n.ID()))
				if backlog[c.Name] += n.topic().Depth + c.Unread(); backlog[c.Name] >= backlog[worst] {
					worst = c.Name
				}
			}
		}
	}
	where := text.List(nsqds[worst])
	switch n := len(nsqds[worst]); {
	case n == 0:
		return ""
	case n > 1:
		where = fmt.Sprintf("%d of %d nsqds", n, len(f.NSQDs))
	}
	waiting := fmt.Sprintf("%d messages wait", backlog[worst])
	if backlog[worst] == 1 {
		waiting = "1 message waits"
	}
	return fmt.Sprintf("Nobody reads channel %s on %s, where %s. Start a consumer, "+
		"or check its lookupd addresses and its log.", worst, where, waiting)
}
