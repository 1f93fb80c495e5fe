package why_test

import (
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/why"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

func TestAdviceAboutANeighbourKeepsTheManualSteps(t *testing.T) {
	t.Parallel()
	address := registry.ProducerInfo{BroadcastAddress: "n", HTTPPort: 4151}
	probe := why.Probe{
		Status:    api.Status{Gaps: []api.GapGroup{{NSQD: "n:1", Shared: true}}},
		Producers: []api.ProducerState{{ID: "n:1", ProducerInfo: address}, {ID: "n:2", ProducerInfo: address}},
		NSQDs:     []why.NSQD{{ID: "n:1", Responder: "n:1"}, {ID: "n:2", Responder: "n:1"}},
	}
	check := api.Check{Findings: []api.Finding{
		{Rule: "gaps", Subject: "n:1", Next: "any words", ManualSteps: "create the channels"},
		{Rule: "drained", Subject: "n:1", Next: "stop it"},
	}}
	probe.CorrectAdvice(check)
	got := check.Findings[0].Next
	if !strings.Contains(got, "-broadcast-address of n:2") || !strings.HasSuffix(got, "alone, create the channels") {
		t.Errorf("the advice is %q", got)
	}
	if got := check.Findings[1].Next; got != "stop it" {
		t.Errorf("unrelated advice has become %q", got)
	}
}
