package health_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/testutil"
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
