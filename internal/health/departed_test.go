package health_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func TestDepartedNSQDsAreABoundedNote(t *testing.T) {
	t.Parallel()
	now := time.Now()
	left := func(count int, age time.Duration) (history []api.PastChange) {
		for i := range count {
			history = append(history, api.PastChange{
				Kind: registry.NSQDRemoved, NSQD: registry.ProducerID(fmt.Sprintf("n%d:4150", i)), Count: 1,
				At: now.Add(-age).UnixMilli(),
			})
		}
		return history
	}
	const none = "the recent history has no nsqd"
	together := []api.PastChange{{Kind: registry.NSQDRemoved, Count: 30, At: now.UnixMilli()}}
	drained := []registry.AwayNSQD{{ID: "n0:4150", Drained: true}}
	draining := []registry.AwayNSQD{{ID: "n0:4150"}}
	for name, test := range map[string]struct {
		facts health.Facts
		want  string
		named int
	}{
		"crash":    {health.Facts{History: left(1, time.Minute)}, "without a drain: n0:4150 (1m0s ago)", 1},
		"draining": {health.Facts{History: left(1, 0), Away: draining}, "1 nsqd left", 1},
		"drained":  {health.Facts{History: left(1, 0), Away: drained}, none, 0},
		"long ago": {health.Facts{History: left(1, 2*time.Hour), Away: draining}, none, 0},
		"returned": {health.Facts{History: left(1, 0), Registered: []registry.ProducerID{"n0:4150"}}, none, 0},
		"churn":    {health.Facts{History: left(500, 0)}, "500 nsqds left", 10},
		"together": {health.Facts{History: together}, "30 nsqds left", 0},
	} {
		test.facts.Status, test.facts.Now = *testutil.HealthyStatus(), now
		c := health.Check(test.facts)
		what := findingOf(c, health.RuleDeparted).What
		if c.Level != api.LevelOK || !strings.Contains(what, test.want) || strings.Count(what, ":4150") != test.named {
			t.Errorf("%s: got %s, %q", name, c.Level, what)
		}
		if public := fmt.Sprint(health.RedactCheck(c)); strings.Contains(public, ":4150") {
			t.Errorf("%s: without a token, got %s", name, public)
		}
	}
}
