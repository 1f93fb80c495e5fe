package health_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

func TestRefusedClientsAreReportedAndRedacted(t *testing.T) {
	s := healthyStatus()
	s.Refusals = []api.Refusal{{
		Kind: api.ClientConsumer, Reason: api.ReasonWrongToken, Clients: 2,
		Peers: []string{"a"}, Topics: []string{"orders"},
	}}
	c := checkStatus(s)
	if f := c.Findings[0]; c.Level != api.LevelWarn || f.Rule != "clients" ||
		f.What != "lookupd keeps refusing 2 consumers of orders: wrong token (seen by a)" {
		t.Errorf("got %+v", f)
	}
	redacted := health.RedactCheck(c)
	if text := fmt.Sprint(redacted, health.RedactStatus(*s)); strings.Contains(text, "orders") ||
		redacted.Level != api.LevelWarn || s.Refusals[0].Topics == nil {
		t.Errorf("after redaction: %s", text)
	}
}

func TestRefusalAdviceFitsTheKindOfClient(t *testing.T) {
	for want, r := range map[string]api.Refusal{
		"1 nsqd: wrong port":   {Kind: api.ClientNSQD, Reason: api.ReasonWrongPort},
		"-lookupd-tcp-address": {Kind: api.ClientNSQD, Reason: api.ReasonWrongPort},
		"of the HTTP port":     {Kind: api.ClientHTTP, Reason: api.ReasonWrongPort},
		"address of an nsqd":   {Kind: api.ClientConsumer, Reason: api.ReasonWrongPort},
		"IDENTIFY":             {Kind: api.ClientNSQD, Reason: api.ReasonBadRequest},
		"same release":         {Kind: api.ClientPeer, Reason: api.ReasonBadRequest},
		"URL":                  {Kind: api.ClientConsumer, Reason: api.ReasonBadRequest},
	} {
		s := healthyStatus()
		r.Clients = 1
		s.Refusals = []api.Refusal{r}
		if f := checkStatus(s).Findings[0]; !strings.Contains(f.What+f.Next, want) {
			t.Errorf("%s, %s: no %q in %+v", r.Kind, r.Reason, want, f)
		}
	}
}

func TestClientsRuleIsUnknownWithoutAllRecords(t *testing.T) {
	s := healthyStatus()
	s.RefusalsIncomplete = true
	if c := checkStatus(s); !slices.ContainsFunc(c.Findings, func(f api.Finding) bool {
		return f.Rule == "clients" && f.Level == api.LevelUnknown
	}) {
		t.Errorf("got %+v", c.Findings)
	}
}

func TestWhyUsesWhatThePeersHaveSeen(t *testing.T) {
	unread := []health.NSQD{sampled("a:1", nsqstats.Channel{Depth: 5}, nsqstats.Channel{Depth: 5})}
	read := []health.NSQD{sampled("a:1", consumed(0, 5), consumed(0, 9))}
	persistent := func(kind api.ClientKind, topics ...string) health.Evidence {
		var e health.Evidence
		e.Status.Refusals = []api.Refusal{{Kind: kind, Reason: api.ReasonLimit, Clients: 1, Topics: topics}}
		return e
	}
	recent := health.Evidence{ClientEvidence: health.ClientEvidence{Clients: []api.Client{{
		ClientID: api.ClientID{Address: "10.0.0.9", Topic: "t"}, Result: api.ResultRefused, Reason: api.ReasonNoToken,
	}}}}
	typo := health.Evidence{ClientEvidence: health.ClientEvidence{Resembles: map[string]string{"tt": "t"}}}
	for name, test := range map[string]struct {
		evidence health.Evidence
		nsqds    []health.NSQD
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
		if d := health.Why(e); causesOf(d) != test.want {
			t.Errorf("%s: got %q, want %q: %s", name, causesOf(d), test.want, d.Verdict)
		}
	}
}

// The departure is a fact about the topic, while the refused host may be anything, such as a TCP health check.
func TestWhyPutsALostNSQDBeforeARefusedHost(t *testing.T) {
	e := health.Evidence{Now: time.Now()}
	e.Status.Refusals = []api.Refusal{{Kind: api.ClientNSQD, Reason: api.ReasonAddressRange, Clients: 1}}
	e.Status.Lost = []registry.LostTopics{{NSQD: "x:1", State: registry.IsGone, Topics: 1, First: []string{"t"}}}
	if d := health.Why(e); causesOf(d) != "nsqd_gone nsqd_refused" || !strings.Contains(d.Verdict, "may be why") {
		t.Errorf("got %q: %s", causesOf(d), d.Verdict)
	}
}

func TestWhyPutsAFailedLookupBeforeTheBacklogOfAnotherTopic(t *testing.T) {
	backlog := nsqstats.Channel{Depth: 2000}
	for _, refusal := range []api.Refusal{{Kind: api.ClientConsumer, Topics: []string{"u"}}, {Kind: api.ClientHTTP}} {
		e := health.Evidence{NSQDs: []health.NSQD{sampled("a:1", backlog, backlog)}}
		e.Status.Refusals = []api.Refusal{refusal}
		if d := health.Why(e); causesOf(d) != "consumer_refused no_consumer" || d.Findings[0].Waiting != 0 {
			t.Errorf("%s: got %+v", refusal.Kind, d.Findings)
		}
	}
}
