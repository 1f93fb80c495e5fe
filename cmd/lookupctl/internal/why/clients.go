package why

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/text"
)

// This file has the steps of Diagnose for which the evidence is what the peers have seen of their clients.

// ClientEvidence is the part of Evidence that needs admin access. It is empty without it.
type ClientEvidence struct {
	Clients []api.Client // Clients holds the clients for which KeepsFailing is true.
	Served  []api.Client // Served holds the clients for which KeepsPolling is true.
	// Resembles maps unknown topics that consumers ask for to existing topics with nearly the same name.
	Resembles map[string]string
}

// KeepsFailing reports whether a client is refused or asks for an unknown topic, and has retried. A single request is
// more likely an operator's than a consumer's.
func KeepsFailing(c api.Client) bool {
	refusedByAll := c.Result == api.ResultRefused && !c.Reason.IsNoise() && len(c.RefusedBy) == len(c.Peers)
	return c.Active && c.Requests > 1 && (refusedByAll || c.Result == api.ResultUnknownTopic)
}

// KeepsPolling reports whether a client looks up an existing topic repeatedly, as a consumer does.
func KeepsPolling(c api.Client) bool {
	return c.Active && c.Requests > 1 && c.Result == api.ResultFound
}

// These are the findings that a refused or mistaken client can explain.
var (
	consumerIsMissing = []Cause{
		CauseNoChannel, CauseChannelMissing, CauseChannelAbandoned, CauseNoConsumer, CauseConsumerElsewhere,
	}
	nsqdIsMissing = []Cause{CauseNSQDUnregistered, CauseNSQDGone, CauseTopicUnknown, CauseTopicUnused}
)

func lacksConsumer(findings []Problem) bool {
	return slices.ContainsFunc(findings, func(p Problem) bool { return slices.Contains(consumerIsMissing, p.Cause) })
}

// clientProblems explains the other findings with what the peers have seen. A consumer or an nsqd that keeps being
// refused is a problem in any case: the registry cannot miss an nsqd that it has never had. Weaker evidence counts only
// where a consumer is in fact missing.
func (e Evidence) clientProblems(others []Problem) []Problem {
	// unread has the topics that lack a consumer. Their problems get the same backlog.
	unread, lacksNSQD := map[string]nsqstats.Count{}, len(e.NSQDs) == 0 && !e.NoRegistry
	for _, p := range others {
		if slices.Contains(consumerIsMissing, p.Cause) {
			unread[p.Topic] = nsqstats.Count{
				N: max(unread[p.Topic].N, p.Waiting), IsLowerBound: unread[p.Topic].IsLowerBound || p.IsLowerBound,
			}
		}
		lacksNSQD = lacksNSQD || slices.Contains(nsqdIsMissing, p.Cause)
	}
	found := slices.Concat(e.refusedConsumers(unread), e.misspellings(unread))
	for _, r := range e.Status.Refusals {
		from := e.listClients(func(c api.Client) bool { return c.Kind == r.Kind && c.Reason == r.Reason })
		p := refusalProblem(r.Kind, r.Reason, "lookupd keeps refusing "+health.CountRefused(r), from)
		switch {
		case r.Kind == api.ClientNSQD && lacksNSQD:
			p.Cause = CauseNSQDRefused
			p.What += ". This may be why an nsqd is missing"
		case r.Kind == api.ClientNSQD:
			p.Cause = CauseNSQDRefused
			p.What += ". If that is an nsqd, consumers do not find its messages, and this diagnosis omits them"
		case (r.Kind == api.ClientHTTP || health.ExpectsNSQD(r.Kind, r.Reason)) && len(unread) > 0:
			// Such a client has named no topic.
			p.Topic = e.Name.Topic
			p.addWaiting(unread[e.Name.Topic])
			p.What += ". This may be why a consumer is missing"
		default:
			continue
		}
		found = append(found, p)
	}
	return found
}

// refusalProblem describes a refusal. from lists the clients, and is empty if they are unknown.
func refusalProblem(kind api.ClientKind, reason api.RefusalReason, what, from string) Problem {
	if from != "" {
		what += " from " + from
	}
	next := health.RefusalAdvice(kind, reason)
	return Problem{
		Cause: CauseConsumerRefused, Level: api.LevelWarn, What: what + ": " + health.DescribeRefusal(kind, reason),
		Next: capitalize(next), Command: health.ListRefused,
	}
}

// refusedConsumers returns one problem for each selected topic whose consumers are refused.
func (e Evidence) refusedConsumers(unread map[string]nsqstats.Count) (found []Problem) {
	reasons := map[string]api.RefusalReason{}
	for _, c := range e.Clients {
		if _, isUnread := unread[c.Topic]; isUnread && c.Result == api.ResultRefused {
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
		from := e.listClients(func(c api.Client) bool { return c.Topic == topic && c.Reason == reasons[topic] })
		p := refusalProblem(api.ClientConsumer, reasons[topic], "lookupd refuses lookups of topic "+topic, from)
		p.Topic = topic
		p.addWaiting(unread[topic])
		found = append(found, p)
	}
	return found
}

// misspellings reports consumers that ask for nearly the name of a topic that lacks a consumer.
func (e Evidence) misspellings(unread map[string]nsqstats.Count) (found []Problem) {
	for _, asked := range slices.Sorted(maps.Keys(e.Resembles)) {
		topic := e.Resembles[asked]
		if waiting, isUnread := unread[topic]; isUnread {
			from := e.listClients(func(c api.Client) bool { return c.Topic == asked && c.Reason == "" })
			found = append(found, Problem{
				Cause: CauseTopicMisspelled, Level: api.LevelWarn, Topic: topic,
				Waiting: waiting.N, IsLowerBound: waiting.IsLowerBound,
				What: fmt.Sprintf("Topic %s lacks a consumer, while %s keeps looking up %q, which does not exist",
					topic, from, asked),
				Next:    "If both mean the same topic, correct one of the names. To see who asks",
				Command: "lookupctl clients --result=unknown_topic",
			})
		}
	}
	return found
}

// listClients names the failing clients that match. The user agent tells a consumer from a monitoring script.
func (e Evidence) listClients(matches func(api.Client) bool) string {
	var all []string
	for _, c := range e.Clients {
		if matches(c) {
			all = append(all, describeClient(c))
		}
	}
	slices.Sort(all)
	return text.List(slices.Compact(all))
}

func describeClient(c api.Client) string {
	if c.UserAgent == "" {
		return c.Address
	}
	return c.Address + " (" + c.UserAgent + ")"
}

// describeFailingClients returns an observation for each failing client of the selected topics that no finding covers.
// A consumer that has never connected leaves no trace on any nsqd, so this is the only evidence of it.
func (e Evidence) describeFailingClients(findings []Problem) []string {
	reported := func(cause Cause, topic string) bool {
		return slices.ContainsFunc(findings, func(p Problem) bool { return p.Cause == cause && p.Topic == topic })
	}
	// A missing consumer may be asking for any name, such as that of its channel.
	showsAllUnknown := e.Name.Topic == "" || lacksConsumer(findings)
	var refused, unknown []string
	for _, c := range e.Clients {
		similar := e.Resembles[c.Topic]
		switch {
		case c.Kind == api.ClientPeer || c.Kind == api.ClientWriter:
		case c.Result == api.ResultUnknownTopic && similar == "":
			if showsAllUnknown || c.Topic == e.Name.Topic {
				unknown = append(unknown, fmt.Sprintf("%q by %s", c.Topic, describeClient(c)))
			}
		case c.Result == api.ResultUnknownTopic:
			if !reported(CauseTopicMisspelled, similar) {
				unknown = slices.Insert(unknown, 0,
					fmt.Sprintf("%q, which resembles %s, by %s", c.Topic, similar, describeClient(c)))
			}
		case e.Name.Topic != "" && c.Topic != "" && c.Topic != e.Name.Topic:
		case c.Kind == api.ClientNSQD:
			if !reported(CauseNSQDRefused, "") {
				refused = append(refused, c.Address+describePort(c))
			}
		case !reported(CauseConsumerRefused, cmp.Or(c.Topic, e.Name.Topic)):
			refused = append(refused, describeClient(c)+describePort(c))
		}
	}
	slices.Sort(refused)
	return slices.Concat(
		mention(slices.Compact(refused), "lookupd has repeatedly refused %s.\n  -> To see the details: %s",
			health.ListRefused),
		mention(unknown, "Topics that do not exist keep being looked up: %s."))
}

// describePort says where and why a client was refused.
func describePort(c api.Client) string {
	where := "at the HTTP port"
	switch {
	case c.Reason == api.ReasonWrongPort:
		where = "of kind " + string(c.Kind)
	case c.Kind == api.ClientNSQD:
		where = "at the port for nsqds"
	}
	return fmt.Sprintf(" %s (%s)", where, health.DescribeRefusal(c.Kind, c.Reason))
}

// describeUnconnected names the clients that find a topic in lookupd, but have no connection to any of its nsqds. An
// nsqd keeps no trace of a consumer that it rejects or that cannot reach it.
func (p *paths) describeUnconnected(nsqds []NSQD) []string {
	type topicHost struct{ topic, address string }
	connected := map[topicHost]bool{}
	for _, n := range nsqds {
		for _, topic := range n.Last.Topics {
			for _, channel := range topic.Channels {
				for _, c := range channel.Clients {
					connected[topicHost{topic.Name, c.IP()}] = true
				}
			}
		}
	}
	var unconnected []string
	for _, c := range p.Served {
		if use := p.topic(c.Topic); use.listed > 0 && !use.unsampled && !connected[topicHost{c.Topic, c.Address}] {
			unconnected = append(unconnected, fmt.Sprintf("%s found %s %v ago",
				describeClient(c), c.Topic, (time.Duration(c.LastMS)*time.Millisecond).Round(time.Second)))
		}
	}
	return mention(unconnected, "Some addresses poll lookupd, but no nsqd of their topic has a consumer from them: "+
		"%s.\n  -> That is normal for a proxy, a monitor or a consumer that has just stopped. "+
		"Otherwise see its log: it may not reach the nsqds, or be rejected by them (TLS, auth, a limit)")
}
