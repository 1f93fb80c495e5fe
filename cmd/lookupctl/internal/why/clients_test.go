package why_test

import (
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/why"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

func TestWhyUsesWhatThePeersHaveSeen(t *testing.T) {
	unread := []why.NSQD{sampled("a:1", nsqstats.Channel{Depth: 5}, nsqstats.Channel{Depth: 5})}
	read := []why.NSQD{sampled("a:1", consumed(0, 5), consumed(0, 9))}
	persistent := func(kind api.ClientKind, topics ...string) why.Evidence {
		var e why.Evidence
		e.Status.Refusals = []api.Refusal{{Kind: kind, Reason: api.ReasonLimit, Clients: 1, Topics: topics}}
		return e
	}
	recent := why.Evidence{ClientEvidence: why.ClientEvidence{Clients: []api.Client{{
		ClientID: api.ClientID{Address: "10.0.0.9", Topic: "t"}, Result: api.ResultRefused, Reason: api.ReasonNoToken,
	}}}}
	typo := why.Evidence{ClientEvidence: why.ClientEvidence{Resembles: map[string]string{"tt": "t"}}}
	for name, test := range map[string]struct {
		evidence why.Evidence
		nsqds    []why.NSQD
		want     string
	}{
		"refused, and missing":          {persistent(api.ClientConsumer, "t"), unread, "consumer_refused no_consumer"},
		"refused, and still connected":  {persistent(api.ClientConsumer, "t"), read, "consumer_refused"},
		"refused for another topic":     {persistent(api.ClientConsumer, "u"), unread, "no_consumer"},
		"just refused, and missing":     {recent, unread, "consumer_refused no_consumer"},
		"just refused, and all is well": {recent, read, ""},
		"refused before its request":    {persistent(api.ClientHTTP), unread, "consumer_refused no_consumer"},
		"unrelated HTTP client":         {persistent(api.ClientHTTP), read, ""},
		"refused nsqd":                  {persistent(api.ClientNSQD), nil, "nsqd_refused topic_unknown"},
		"refused beside a working nsqd": {persistent(api.ClientNSQD), read, "nsqd_refused"},
		"misspelling":                   {typo, unread, "topic_misspelled no_consumer"},
		"similar topic of its own":      {typo, read, ""},
	} {
		e := test.evidence
		if e.Name.Topic, e.NSQDs = "t", test.nsqds; e.NSQDs != nil {
			e.Topic = &api.TopicState{Channels: []string{"c"}}
		}
		if d := why.Diagnose(e); causesOf(d) != test.want {
			t.Errorf("%s: got %q, want %q: %s", name, causesOf(d), test.want, d.Verdict)
		}
	}
}

// The departure is a fact about the topic, while the refused host may be anything, such as a TCP health check.
func TestWhyPutsALostNSQDBeforeARefusedHost(t *testing.T) {
	e := why.Evidence{Now: time.Now()}
	e.Status.Refusals = []api.Refusal{{Kind: api.ClientNSQD, Reason: api.ReasonAddressRange, Clients: 1}}
	e.Status.Lost = []registry.LostTopics{{NSQD: "x:1", State: registry.IsGone, Topics: 1, First: []string{"t"}}}
	if d := why.Diagnose(e); causesOf(d) != "nsqd_gone nsqd_refused" || !strings.Contains(d.Verdict, "may be why") {
		t.Errorf("got %q: %s", causesOf(d), d.Verdict)
	}
}

func TestWhyPutsAFailedLookupBeforeTheBacklogOfAnotherTopic(t *testing.T) {
	backlog := nsqstats.Channel{Depth: 2000}
	for _, refusal := range []api.Refusal{{Kind: api.ClientConsumer, Topics: []string{"u"}}, {Kind: api.ClientHTTP}} {
		e := why.Evidence{NSQDs: []why.NSQD{sampled("a:1", backlog, backlog)}}
		e.Status.Refusals = []api.Refusal{refusal}
		if d := why.Diagnose(e); causesOf(d) != "consumer_refused no_consumer" || d.Findings[0].Waiting != 0 {
			t.Errorf("%s: got %+v", refusal.Kind, d.Findings)
		}
	}
}
