package health_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestRestartWaitsForNSQDsAsLongAsTheEvidenceWarrants(t *testing.T) {
	t.Parallel()
	const (
		reconnecting = "Not all nsqds have connected to c yet, which takes up to 30 s."
		lacking      = "Running nsqds have not returned to c, such as n:4150. Run 'lookupctl check'."
		refusing     = "The -tcp-allow-cidr of c refuses nsqds of this cluster, such as n:4150. Run 'lookupctl check'."
	)
	uptimes := []time.Duration{time.Second, 40 * time.Second, 6 * time.Minute, time.Hour}
	for awaited, obstacles := range map[api.AwaitedNSQDs][4]string{
		{}:                            {},
		{Unconfirmed: 1}:              {reconnecting},
		{Running: 1, First: "n:4150"}: {reconnecting, lacking, lacking},
		{Refused: 1, First: "n:4150"}: {refusing, refusing, refusing, refusing},
	} {
		for i, want := range obstacles {
			s := testutil.HealthyStatus()
			for p := range s.Peers {
				s.Peers[p].UptimeMS = uptimes[i].Milliseconds()
			}
			s.Peers[2].Awaited = awaited
			if got := health.ObstacleToRestart(*s, time.Now()); got != want {
				t.Errorf("%+v after %v: the obstacle is %q, want %q", awaited, uptimes[i], got, want)
			}
			redacted := health.ObstacleToRestart(health.RedactStatus(*s), time.Now())
			if redacted != strings.Replace(want, ", such as n:4150", "", 1) {
				t.Errorf("%+v after %v: without a token, the obstacle is %q", awaited, uptimes[i], redacted)
			}
			isExplained := slices.ContainsFunc(checkStatus(s).Findings, func(f api.Finding) bool {
				return f.Level == api.LevelWarn && strings.HasPrefix(f.What, "c lacks ")
			})
			if isExplained != strings.Contains(want, "lookupctl check") {
				t.Errorf("%+v after %v: check has a finding: %v", awaited, uptimes[i], isExplained)
			}
		}
	}
}

// While a rolling restart widens -tcp-allow-cidr, the peers that it has not reached yet still refuse nsqds.
func TestRefusalsOfAPeerWithOlderSettingsHoldUpNoRestart(t *testing.T) {
	t.Parallel()
	s := testutil.HealthyStatus()
	s.Peers[0].UptimeMS, s.Peers[1].UptimeMS, s.Peers[2].UptimeMS = 90_000, 60_000, 120_000
	s.Peers[2].Awaited.Refused = 1
	if got := health.ObstacleToRestart(*s, time.Now()); got != "" {
		t.Errorf("the obstacle is %q", got)
	}
	s.Peers[1].Awaited.Refused = 1
	if got := health.ObstacleToRestart(*s, time.Now()); !strings.HasPrefix(got, "The -tcp-allow-cidr of b refuses") {
		t.Errorf("with refusals at the peer that has started last, the obstacle is %q", got)
	}
}
