package health_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func TestRefusedClientsAreReportedAndRedacted(t *testing.T) {
	s := testutil.HealthyStatus()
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

func TestRefusalsAreCriticalOnlyIfTheyLeaveNoNSQD(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*api.Status)
		state  api.State
		level  api.Level
	}{
		"all nsqds are refused": {func(*api.Status) {}, api.StateDegraded, api.LevelCrit},
		"one nsqd is left":      {func(s *api.Status) { s.Counts.Producers = 1 }, api.StateHealthy, api.LevelWarn},
		"all nsqds have stopped": {
			func(s *api.Status) { s.Refusals[0].Kind = api.ClientHTTP }, api.StateHealthy, api.LevelWarn,
		},
		"a stranger probes a new cluster": {
			func(s *api.Status) { s.Counts.Topics, s.LostTopics, s.Lost = 0, 0, nil }, api.StateHealthy, api.LevelWarn,
		},
		"a stranger probes a cluster with imported topics": {
			func(s *api.Status) { s.LostTopics, s.Lost = 0, nil }, api.StateHealthy, api.LevelWarn,
		},
	} {
		s := testutil.HealthyStatus()
		s.Counts.Topics, s.LostTopics = 1, 1
		s.Lost = []registry.LostTopics{{NSQD: "n:4150", State: registry.IsGone, Topics: 1, First: []string{"t"}}}
		s.Refusals = []api.Refusal{{Kind: api.ClientNSQD, Reason: api.ReasonAddressRange, Clients: 2}}
		test.change(s)
		health.Summarize(s, health.LocalPeer{Ready: true})
		c := checkStatus(s)
		if s.State != test.state || c.Level != test.level || health.RedactCheck(c).Level != test.level {
			t.Errorf("%s: %s %+v", name, s.Sentence, c.Findings[0])
		}
		if text := fmt.Sprint(c); s.LostTopics > 0 && !strings.Contains(text, "the last nsqd of topic t was n:4150") {
			t.Errorf("%s: %s", name, text)
		}
	}
}

func TestRefusalAdviceFitsTheKindOfClient(t *testing.T) {
	for want, r := range map[string]api.Refusal{
		"1 nsqd: wrong port":   {Kind: api.ClientNSQD, Reason: api.ReasonWrongPort},
		"-lookupd-tcp-address": {Kind: api.ClientNSQD, Reason: api.ReasonWrongPort},
		"of the HTTP port":     {Kind: api.ClientHTTP, Reason: api.ReasonWrongPort},
		"address of an nsqd":   {Kind: api.ClientConsumer, Reason: api.ReasonWrongPort},
		"IDENTIFY":             {Kind: api.ClientNSQD, Reason: api.ReasonBadRequest},
		"changes of 1 HTTP":    {Kind: api.ClientWriter, Reason: api.ReasonNoToken},
		"token that may write": {Kind: api.ClientWriter, Reason: api.ReasonWrongToken},
		"same release":         {Kind: api.ClientPeer, Reason: api.ReasonBadRequest},
		"URL":                  {Kind: api.ClientConsumer, Reason: api.ReasonBadRequest},
	} {
		s := testutil.HealthyStatus()
		r.Clients = 1
		s.Refusals = []api.Refusal{r}
		if f := checkStatus(s).Findings[0]; !strings.Contains(f.What+f.Next, want) {
			t.Errorf("%s, %s: no %q in %+v", r.Kind, r.Reason, want, f)
		}
	}
}

func TestClientsRuleIsUnknownWithoutAllRecords(t *testing.T) {
	s := testutil.HealthyStatus()
	s.RefusalsIncomplete = true
	if c := checkStatus(s); !slices.ContainsFunc(c.Findings, func(f api.Finding) bool {
		return f.Rule == "clients" && f.Level == api.LevelUnknown
	}) {
		t.Errorf("got %+v", c.Findings)
	}
}

func TestBadRequestOfAPeerIsAnIncompatibleRelease(t *testing.T) {
	if got := health.DescribeRefusal(api.ClientPeer, api.ReasonBadRequest); got != "incompatible release" {
		t.Errorf("got %q", got)
	}
}
