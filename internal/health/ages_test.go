package health_test

import (
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/registry"
)

func TestClockThatIsSetBackHidesNothing(t *testing.T) {
	t.Parallel()
	const age = -2 * time.Hour
	s := repairSource{
		gaps:    []registry.ChannelGap{gap("t", "n:1", age)},
		repairs: []registry.Repair{pause("t", "n", age, true)},
	}.status()
	s.LostTopics, s.Lost = 1, []registry.LostTopics{{NSQD: "m:1", At: s.Pauses[0].At, Topics: 1, First: []string{"u"}}}
	findings := health.Check(health.Facts{Status: *s, Now: time.Now()}).Findings
	want := map[string]api.Level{"gaps": api.LevelWarn, "pauses": api.LevelCrit, "topics": api.LevelWarn}
	for _, f := range findings {
		if level, found := want[f.Rule]; found && (f.Level != level || f.SinceMS != nil) {
			t.Errorf("got %+v, want the level %s and no age", f, level)
		}
	}
}

func TestLeaderWhoseClockIsSlightlyAheadCausesNoFinding(t *testing.T) {
	t.Parallel()
	const age = -2 * time.Second
	s := repairSource{
		gaps:    []registry.ChannelGap{gap("t", "n:1", age)},
		repairs: []registry.Repair{pause("t", "n", age, true)},
	}.status()
	if s.ChannelGaps != 0 || s.StuckPauses != 0 {
		t.Errorf("got %+v", s.ChannelRepair)
	}
}

func TestClockThatIsSetForwardLeavesAPauseStuck(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		age, stepped time.Duration
		want         api.PauseState
	}{
		{49 * time.Hour, 48 * time.Hour, api.PauseStuck},
		{73 * time.Hour, 48 * time.Hour, api.PauseAway},
		{time.Hour, -48 * time.Hour, api.PauseStuck},
	} {
		source := repairSource{repairs: []registry.Repair{pause("t", "n", test.age, false)}}
		summary := health.SummarizeRepairs(source, health.Clock{Now: time.Now(), Stepped: test.stepped})
		if got := summary.Pauses[0].State; got != test.want {
			t.Errorf("%+v: got %s", test, got)
		}
	}
}
