package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
)

// This file has the steps of Why for which the evidence is what the peers have seen of their clients.

// ClientEvidence is the part of Evidence that needs admin access. It is empty without it.
type ClientEvidence struct {
	Clients []api.Client // Clients holds the clients for which KeepsFailing is true.
	// Resembles maps unknown topics that consumers ask for to existing topics with nearly the same name.
	Resembles map[string]string
}

// KeepsFailing reports whether a client is refused or asks for an unknown topic, and has retried. A single request is
// more likely an operator's than a consumer's.
func KeepsFailing(c api.Client) bool {
	refusedByAll := c.Result == api.ResultRefused && len(c.RefusedBy) == len(c.Peers)
	return c.Active && c.Requests > 1 && (refusedByAll || c.Result == api.ResultUnknownTopic)
}

// These are the findings that a refused or mistaken client can explain.
var (
	consumerIsMissing = []Cause{
		CauseNoChannel, CauseChannelMissing, CauseChannelAbandoned, CauseNoConsumer, CauseConsumerElsewhere,
	}
	nsqdIsMissing = []Cause{CauseNSQDUnregistered, CauseNSQDGone, CauseTopicUnknown, CauseTopicUnused}
)

// clientProblems explains the other findings with what the peers have seen. A consumer that keeps being refused is a
// problem in any case. Weaker evidence counts only where a consumer or an nsqd is in fact missing.
func (e Evidence) clientProblems(others []Problem) []Problem {
	// unread has the topics that lack a consumer. Their problems get the same backlog, so that they are sorted first.
	unread, lacksNSQD := map[string]int64{}, len(e.NSQDs) == 0 && !e.NoRegistry
	for _, p := range others {
		if slices.Contains(consumerIsMissing, p.Cause) {
			unread[p.Topic] = max(unread[p.Topic], p.Waiting)
		}
		lacksNSQD = lacksNSQD || slices.Contains(nsqdIsMissing, p.Cause)
	}
	found := slices.Concat(e.refusedConsumers(unread), e.misspellings(unread))
	for _, r := range e.Status.Refusals {
		p := refusalProblem(r.Reason, "lookupd keeps refusing "+countRefused(r))
		switch {
		case r.Kind == api.ClientNSQD && lacksNSQD:
			p.Cause = CauseNSQDRefused
			p.What += ". This may be why an nsqd is missing"
		case r.Kind == api.ClientHTTP && len(unread) > 0: // Such a client was refused before it named a topic.
			p.Topic, p.Waiting = e.Name.Topic, slices.Max(slices.Collect(maps.Values(unread)))
			p.What += ". This may be why a consumer is missing"
		default:
			continue
		}
		found = append(found, p)
	}
	return found
}

func refusalProblem(reason api.RefusalReason, what string) Problem {
	next := refusalAdvice(reason)
	return Problem{
		Cause: CauseConsumerRefused, Level: api.LevelWarn, What: what + ": " + DescribeRefusal(reason),
		Next: strings.ToUpper(next[:1]) + next[1:], Command: listRefused,
	}
}

// refusedConsumers returns one problem for each selected topic whose consumers are refused.
func (e Evidence) refusedConsumers(unread map[string]int64) (found []Problem) {
	reasons := map[string]api.RefusalReason{}
	for _, c := range e.Clients {
		if _, lacksConsumer := unread[c.Topic]; lacksConsumer && c.Result == api.ResultRefused {
			reasons[c.Topic] = c.Reason
		}
	}
	for _, r := range e.Status.Refusals {
		for _, topic := range r.Topics {
			if e.Name.Topic == "" || topic == e.Name.Topic {
				reasons[topic] = r.Reason
			}
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(reasons)) {
		what := "lookupd refuses lookups of topic " + topic
		if from := e.addresses(topic, reasons[topic]); from != "" {
			what += " from " + from
		}
		p := refusalProblem(reasons[topic], what)
		p.Topic, p.Waiting = topic, unread[topic]
		found = append(found, p)
	}
	return found
}

// misspellings reports consumers that ask for nearly the name of a topic that lacks a consumer.
func (e Evidence) misspellings(unread map[string]int64) (found []Problem) {
	for _, asked := range slices.Sorted(maps.Keys(e.Resembles)) {
		topic := e.Resembles[asked]
		if waiting, lacksConsumer := unread[topic]; lacksConsumer {
			found = append(found, Problem{
				Cause: CauseTopicMisspelled, Level: api.LevelWarn, Topic: topic, Waiting: waiting,
				What: fmt.Sprintf("Topic %s lacks a consumer, while %s keeps looking up %q, which does not exist",
					topic, e.addresses(asked, ""), asked),
				Next:    "If both mean the same topic, correct one of the names. To see who asks",
				Command: "lookupctl clients --result=unknown_topic",
			})
		}
	}
	return found
}

// addresses lists the hosts that ask for a topic and are refused for a reason, or for none if it is empty.
func (e Evidence) addresses(topic string, reason api.RefusalReason) string {
	var all []string
	for _, c := range e.Clients {
		if c.Topic == topic && c.Reason == reason && !slices.Contains(all, c.Address) {
			all = append(all, c.Address)
		}
	}
	return text.List(all)
}
