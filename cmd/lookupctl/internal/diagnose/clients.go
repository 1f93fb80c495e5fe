package diagnose

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/cmd/internal/nearest"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/why"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
)

// maxUnknownTopics limits how many unknown names are compared with the topics.
const maxUnknownTopics = 100

// readClients adds what the peers have seen of their clients. It returns an error if that is incomplete.
func (c Collector) readClients(ctx context.Context, e *why.Evidence) error {
	sampled := map[string]bool{}
	for _, n := range e.NSQDs {
		for _, t := range n.Last.Topics {
			sampled[t.Name] = true
		}
	}
	list, err := c.Lookupd.Clients(ctx, client.Filter{})
	if err != nil {
		return err
	}
	for _, seen := range list.Clients {
		if why.KeepsFailing(seen) {
			e.Clients = append(e.Clients, seen)
		} else if why.KeepsPolling(seen) {
			e.Served = append(e.Served, seen)
		}
	}
	e.Resembles = map[string]string{}
	topics, compared := slices.Sorted(maps.Keys(sampled)), map[string]bool{}
	for _, consumer := range e.Clients {
		if consumer.Result == api.ResultUnknownTopic && !compared[consumer.Topic] && len(compared) < maxUnknownTopics {
			compared[consumer.Topic] = true
			if topic := intended(consumer.Topic, topics); topic != "" {
				e.Resembles[consumer.Topic] = topic
			}
		}
	}
	var gaps []string
	for _, source := range list.Sources {
		if source.Coverage != api.CoverageComplete {
			gaps = append(gaps, fmt.Sprintf("%s (%s)", source.Peer, source.Coverage))
		}
	}
	if len(gaps) > 0 {
		return fmt.Errorf("the list is incomplete for %s", text.List(gaps))
	}
	if list.Truncated {
		return fmt.Errorf("the list ends after %s", text.Plural(len(list.Clients), "client"))
	}
	return nil
}

// findStrays returns the topics without channels that may be misspellings of the selected topic, or of any if the
// name is empty.
func findStrays(topics []api.TopicCounts, selected string) (strays []why.Stray) {
	var consumed, unconsumed []string
	for _, t := range topics {
		if t.Channels > 0 && (selected == "" || t.Name == selected) {
			consumed = append(consumed, t.Name)
		} else if t.Channels == 0 && t.Producers > 0 {
			unconsumed = append(unconsumed, t.Name)
		}
	}
	if selected == "" {
		unconsumed = unconsumed[:min(len(unconsumed), maxUnknownTopics)]
	}
	for _, name := range unconsumed {
		if topic := intended(name, consumed); topic != "" {
			strays = append(strays, why.Stray{Topic: name, Resembles: topic})
		}
	}
	return strays
}

// intended returns the topic of which an unknown name may be a misspelling, or "". Names that differ only in digits are
// not: consumers often wait for a shard that does not exist yet.
func intended(unknown string, topics []string) string {
	withoutDigits := func(name string) string {
		return strings.Join(strings.FieldsFunc(name, func(r rune) bool { return r >= '0' && r <= '9' }), "")
	}
	name := strings.TrimSuffix(unknown, "…") // An invalid name ends like this.
	if i := slices.IndexFunc(topics, func(t string) bool {
		const suffix = "#ephemeral"
		return t != name && strings.EqualFold(strings.TrimSuffix(t, suffix), strings.TrimSuffix(name, suffix))
	}); i >= 0 {
		return topics[i]
	}
	topic := nearest.Of(name, topics, min(maxTypos, len(name)/3))
	if withoutDigits(topic) == withoutDigits(name) {
		return ""
	}
	return topic
}
