package why_test

import (
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/why"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

// sharedBy returns an nsqd on which each of two consumers finishes its Finished count between the samples.
func sharedBy(a, b nsqstats.Client) []why.NSQD {
	a.RemoteAddress, a.Delivered, b.RemoteAddress, b.Delivered = "a:1", a.Finished, "b:1", b.Finished
	last := nsqstats.Channel{Messages: a.Finished + b.Finished, Clients: []nsqstats.Client{a, b}}
	a.Delivered, a.Finished, b.Delivered, b.Finished = 0, 0, 0, 0
	return []why.NSQD{sampled("a:1", nsqstats.Channel{Clients: []nsqstats.Client{a, b}}, last)}
}

// failing returns one client that is refused, or that asks for an unknown topic if the reason is empty.
func failing(id api.ClientID, reason api.RefusalReason) why.ClientEvidence {
	c := api.Client{ClientID: id, Result: api.ResultRefused, Reason: reason}
	if c.Address = "10.0.0.9"; reason == "" {
		c.Result = api.ResultUnknownTopic
	}
	e := why.ClientEvidence{Clients: []api.Client{c}}
	if id.Topic == "tt" {
		e.Resembles = map[string]string{"tt": "t"}
	}
	return e
}

func polling(address, topic string) why.ClientEvidence {
	id := api.ClientID{Address: address, Topic: topic}
	return why.ClientEvidence{Served: []api.Client{{ClientID: id, LastMS: 3000}}}
}

func warning(rule, what string) api.Check {
	return api.Check{Level: api.LevelWarn, Findings: []api.Finding{{Rule: rule, Level: api.LevelWarn, What: what}}}
}

func TestWhyShowsWhatAFlowingChannelCanHide(t *testing.T) {
	t.Parallel()
	flowing := sampled("a:1", consumed(0, 5), consumed(0, 9))
	draining := flowing
	draining.Draining = true
	tailed := sampled("b:1", consumed(0, 5), consumed(0, 7))
	for _, topic := range []*nsqstats.Topic{&tailed.First.Topics[0], &tailed.Last.Topics[0]} {
		topic.Channels = append(topic.Channels, topic.Channels[0])
		topic.Channels[1].Name = "tail#ephemeral"
	}
	prod := nsqstats.Client{Hostname: "prod", UserAgent: "billing/2", Ready: 1, Finished: 1}
	tail := nsqstats.Client{Hostname: "prod", UserAgent: "nsq_tail/1.3.0 go-nsq/1.1.0", Ready: 1, Finished: 30}
	staging := nsqstats.Client{Hostname: "staging", UserAgent: "billing/3", Ready: 1, Finished: 30}
	unready := nsqstats.Client{Hostname: "spare", UserAgent: "billing/2"}
	type evidence = why.Evidence
	// An empty text means that there is no observation.
	for name, test := range map[string]struct {
		evidence        evidence
		ofAll, ofTopicT string
	}{
		"two hosts of one program": {evidence{NSQDs: sharedBy(prod, staging)}, "", ""},
		"two programs on one host": {
			evidence{NSQDs: sharedBy(prod, tail)}, "prod (nsq_tail) finished 30", "prod (billing) finished 1",
		},
		"a consumer that takes nothing": {
			evidence{NSQDs: sharedBy(prod, unready)}, "spare (billing) is not ready", "spare (billing) is not ready",
		},
		"a drain": {
			evidence{NSQDs: []why.NSQD{draining}}, "a:1 has not finished", "In 2s, publishers sent 4 messages",
		},
		"a warning of check": {evidence{Check: warning("peers", "b is down")}, "b is down", "b is down"},
		"an nsqd that was just refused": {
			evidence{ClientEvidence: failing(api.ClientID{Kind: api.ClientNSQD}, api.ReasonAddressRange)},
			"refused 10.0.0.9 at the port for nsqds", "refused 10.0.0.9 at the port for nsqds",
		},
		"a consumer that was just refused": {
			evidence{ClientEvidence: failing(api.ClientID{Topic: "t", UserAgent: "app"}, api.ReasonWrongToken)},
			"10.0.0.9 (app) at the HTTP port (wrong token)", "10.0.0.9 (app) at the HTTP port (wrong token)",
		},
		"a misspelling by a new consumer": {
			evidence{ClientEvidence: failing(api.ClientID{Topic: "tt"}, "")},
			`"tt", which resembles t, by 10.0.0.9`, `"tt", which resembles t, by 10.0.0.9`,
		},
		"an unrelated unknown topic": {
			evidence{ClientEvidence: failing(api.ClientID{Topic: "other"}, "")}, `"other" by 10.0.0.9`, "",
		},
		"a misspelling by a publisher": {
			evidence{Strays: []why.Stray{{Topic: "T", Resembles: "t"}}}, "T instead of t", "T instead of t",
		},
		"a client that polls and is connected": {evidence{ClientEvidence: polling("10.0.0.1", "t")}, "", ""},
		"a client that only polls": {
			evidence{ClientEvidence: polling("10.0.0.9", "t")}, "10.0.0.9 found t 3s ago", "10.0.0.9 found t 3s ago",
		},
		"a client that polls for a topic without nsqds": {evidence{ClientEvidence: polling("10.0.0.9", "u")}, "", ""},
		"a retired nsqd": {
			evidence{History: []api.PastChange{
				{Kind: registry.NSQDRemoved, NSQD: "x:1"}, {Kind: registry.NSQDDrained, NSQD: "x:1"},
			}},
			"x:1 left after a drain", "x:1 left after a drain",
		},
		"an nsqd that keeps crashing": {
			evidence{History: []api.PastChange{{Kind: registry.NSQDRemoved, NSQD: "a:1", Count: 5}}},
			"left and returned: a:1 (5 times)", "left and returned: a:1 (5 times)",
		},
		"an ephemeral channel on one of two nsqds": {
			evidence{NSQDs: []why.NSQD{flowing, tailed}}, "t/tail#ephemeral got 2 of 6", "got 2 of 6",
		},
		"another network": {evidence{Networks: []string{"outside"}}, "", ""},
	} {
		for topic, says := range map[string]string{"": test.ofAll, "t": test.ofTopicT} {
			e := test.evidence
			e.Name.Topic, e.Topic, e.Interval = topic, &api.TopicState{Channels: []string{"c"}}, 2*time.Second
			if e.NSQDs == nil {
				e.NSQDs = []why.NSQD{flowing}
			}
			d := why.Diagnose(e)
			if d.Level != api.LevelOK || !strings.Contains(d.Verdict, says) ||
				(len(d.Observations) == 0) != (says == "") {
				t.Errorf("%s, topic %q: got %s, %q; want %q", name, topic, d.Level, d.Verdict, says)
			}
		}
	}
}

func TestWhyShowsObservationsNextToFindings(t *testing.T) {
	t.Parallel()
	nsqds := sharedBy(
		nsqstats.Client{UserAgent: "nsq_tail", Ready: 1, Finished: 30}, nsqstats.Client{UserAgent: "billing"})
	topic := &nsqds[0].Last.Topics[0]
	topic.Channels = append(topic.Channels, nsqstats.Channel{Name: "archive", Depth: 30})
	check := warning("peers", "b is down")
	check.Add(api.Finding{Rule: "certificates", Level: api.LevelWarn, What: "a certificate expires"})
	d := why.Diagnose(why.Evidence{
		NSQDs: nsqds, Check: check, Networks: []string{"outside"},
		ClientEvidence: failing(api.ClientID{Topic: "other"}, ""),
	})
	want := []string{`"other" by`, "(billing) is not ready", "report: b is down. A consumer", "why --network outside"}
	if causesOf(d) != "no_consumer" || !slices.EqualFunc(d.Observations, want, strings.Contains) {
		t.Fatalf("got %q and %q, want %q", causesOf(d), d.Observations, want)
	}
	if !strings.Contains(d.Verdict, want[2]) || !strings.HasSuffix(d.Verdict, "1 observation. -o wide shows all.") {
		t.Errorf("the verdict is %q", d.Verdict)
	}
	if all := d.Explain(len(want)); !strings.Contains(all, want[3]) {
		t.Errorf("the full explanation is %q", all)
	}
}

func TestWhyReportsAFailingClientOnceAndByName(t *testing.T) {
	t.Parallel()
	unread := []why.NSQD{sampled("a:1", nsqstats.Channel{}, nsqstats.Channel{Depth: 5, Messages: 5})}
	for says, clients := range map[string]why.ClientEvidence{
		"topic t from 10.0.0.9 (nagios): wrong token": failing(
			api.ClientID{Kind: api.ClientConsumer, Topic: "t", UserAgent: "nagios"}, api.ReasonWrongToken),
		`10.0.0.9 (app) keeps looking up "tt"`: failing(api.ClientID{Topic: "tt", UserAgent: "app"}, ""),
		"port for nsqds from 10.0.0.9":         failing(api.ClientID{Kind: api.ClientNSQD}, api.ReasonLimit),
	} {
		e := why.Evidence{NSQDs: unread, ClientEvidence: clients}
		if c := clients.Clients[0]; c.Result == api.ResultRefused {
			e.Status.Refusals = []api.Refusal{{Kind: c.Kind, Reason: c.Reason, Clients: 1}}
		}
		if d := why.Diagnose(e); !strings.Contains(d.Verdict, says) || len(d.Observations) > 0 {
			t.Errorf("got %q, want %q and no observation", d.Verdict, says)
		}
	}
}

func TestHealthChecksAreNoFailingClients(t *testing.T) {
	t.Parallel()
	for reason, want := range map[api.RefusalReason]bool{api.ReasonBadProtocol: false, api.ReasonAddressRange: true} {
		c := api.Client{Result: api.ResultRefused, Reason: reason, Requests: 9, Active: true}
		if got := why.KeepsFailing(c); got != want {
			t.Errorf("%s: got %t", reason, got)
		}
	}
}

func TestWhyShowsAStoppedPublisherNextToAnotherTopicsFinding(t *testing.T) {
	t.Parallel()
	forgotten := sampled("b:1", nsqstats.Channel{Depth: 5}, nsqstats.Channel{Depth: 5})
	forgotten.First.Topics[0].Name, forgotten.Last.Topics[0].Name = "u", "u"
	forgotten.Topics = map[string]registry.NSQDState{"u": registry.IsFound}
	d := why.Diagnose(why.Evidence{NSQDs: []why.NSQD{sampled("a:1", consumed(0, 5), consumed(0, 5)), forgotten}})
	if causesOf(d) != "no_consumer" || !strings.Contains(d.Verdict, "Nothing was published to t in") {
		t.Errorf("got %q: %s", causesOf(d), d.Verdict)
	}
}

func TestWhySaysMoreAboutClientsIfAConsumerIsMissing(t *testing.T) {
	t.Parallel()
	d := why.Diagnose(why.Evidence{
		Name: registry.Name{Topic: "t", Channel: "c"}, Topic: &api.TopicState{Channels: []string{"c"}},
		NSQDs:          []why.NSQD{sampled("a:1", nsqstats.Channel{}, nsqstats.Channel{})},
		ClientEvidence: failing(api.ClientID{Topic: "c"}, ""),
	})
	if !strings.Contains(d.Verdict, `"c" by 10.0.0.9`) {
		t.Error(d.Verdict)
	}
}

func TestWhyNamesAnUnreadNSQDThatHasNotRegisteredTheTopic(t *testing.T) {
	t.Parallel()
	d := why.Diagnose(why.Evidence{
		Name: registry.Name{Topic: "t"}, NSQDs: []why.NSQD{{ID: "b:1", Contact: why.Contact{HTTPErr: io.EOF}}},
	})
	if !strings.Contains(d.Verdict, "Could not read the statistics of b:1") {
		t.Error(d.Verdict)
	}
}
