package health_test

import (
	"reflect"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestNoRulePassesOnALoneSurvivor(t *testing.T) {
	s := testutil.HealthyStatus()
	s.State, s.Peers[1].Health, s.Peers[2].Health = api.StateNoQuorum, api.HealthDown, api.HealthDown
	c := checkStatus(s)
	if last := c.Findings[len(c.Findings)-1]; last.Level != api.LevelUnknown || c.Level != api.LevelCrit {
		t.Errorf("level %s, least severe finding %+v", c.Level, last)
	}
	if redacted := health.RedactCheck(c); !reflect.DeepEqual(redacted, c) {
		t.Errorf("redaction changed findings that name no nsqd: %+v", redacted)
	}
}

func TestRegistryRulesStillPassWithOnePeerDown(t *testing.T) {
	s := testutil.HealthyStatus()
	s.State, s.Peers[2].Health = api.StateDegraded, api.HealthDown
	levels := map[string]api.Level{}
	for _, f := range checkStatus(s).Findings {
		levels[f.Rule] = f.Level
	}
	if levels["gaps"] != api.LevelOK || levels["disk"] != api.LevelUnknown {
		t.Error(levels)
	}
}

func TestRedactionKeepsAPassWhateverItSays(t *testing.T) {
	t.Parallel()
	for _, repairs := range []bool{true, false} {
		s := testutil.HealthyStatus()
		for i := range s.Peers {
			s.Peers[i].RepairChannels = &repairs
		}
		c := checkStatus(s)
		for i, f := range c.Findings {
			if c.Findings[i].What = "other words"; !f.Passed {
				t.Errorf("%+v has not passed", f)
			}
		}
		if redacted := health.RedactCheck(c); !reflect.DeepEqual(redacted, c) {
			t.Errorf("got %+v", redacted)
		}
	}
}
