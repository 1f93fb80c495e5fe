package health_test

import (
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestUnusableFileStopsOnlyARestartThatWouldDoHarm(t *testing.T) {
	t.Parallel()
	now := time.Now()
	past, future := now.Add(-time.Hour).Unix(), now.Add(time.Hour).Unix()
	for _, test := range []struct {
		settings    string
		httpsExpiry int64 // This is the expiry of the certificate that the peer serves, or 0 if it is unknown.
		isHarmless  bool
	}{
		{settings: "lookup-token-file"},
		{settings: "write-token-file"},
		{settings: "gossip-key-file"},
		{settings: "peer-tls-cert"},
		{settings: "peer-tls-key"},
		{settings: "peer-tls-root-ca-file"},
		{settings: "http-tls-cert"},
		{settings: "http-tls-cert", httpsExpiry: future},
		{settings: "http-client-tls-cert"},
		{settings: "admin-token-file", isHarmless: true},
		{settings: "admin-token-file lookup-token-file"},
		// A peer reports no error for an expired certificate with which it would serve again.
		{settings: "", httpsExpiry: past, isHarmless: true},
		{settings: "http-tls-cert", httpsExpiry: past},
		{settings: "http-tls-key", httpsExpiry: past},
	} {
		s := testutil.HealthyStatus()
		security := s.Peers[2].Security
		security.HTTPCertificateEnds = test.httpsExpiry
		for setting := range strings.FieldsSeq(test.settings) {
			security.FileErrors = append(security.FileErrors, api.FileError{Setting: setting})
		}
		got := health.ObstacleToChange(*s, 3, now)
		if test.isHarmless && got != "" || !test.isHarmless && !strings.Contains(got, "unusable on c.") {
			t.Errorf("%+v: the obstacle is %q", test, got)
		}
	}
}

func TestChangeAmongFiveVotersNeedsAllOfThemToReachEachOther(t *testing.T) {
	t.Parallel()
	s := testutil.HealthyStatus()
	s.Peers = append(s.Peers, s.Peers[0], s.Peers[2])
	for tolerance, want := range map[int]string{1: "Not all voters reach each other.", 2: ""} {
		s.Tolerance = tolerance
		if got := health.ObstacleToChange(*s, 5, time.Now()); got != want {
			t.Errorf("with a tolerance of %d, the obstacle is %q, want %q", tolerance, got, want)
		}
	}
}

func TestPeerThatStopsOrWouldNotStartAgainIsAnObstacle(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*api.PeerStatus){
		"":             func(*api.PeerStatus) {},
		"Stopping: c.": func(p *api.PeerStatus) { p.Stopping = true },
		"A restart would fail on c. Run 'lookupctl check'.": func(p *api.PeerStatus) { p.RestartProblem = "a typo" },
	} {
		s := testutil.HealthyStatus()
		change(&s.Peers[2])
		if got := health.ObstacleToChange(*s, 3, time.Now()); got != want {
			t.Errorf("the obstacle is %q, want %q", got, want)
		}
	}
}

func TestPeerOfAnUnsupportedReleaseIsAnObstacle(t *testing.T) {
	t.Parallel()
	s := testutil.HealthyStatus()
	s.Peers[2].Version, s.Peers[2].Security.LocalAccess = "custom", nil
	for _, state := range []api.State{api.StateHealthy, api.StateDegraded, api.StateNoQuorum} {
		s.State = state
		if got := health.ObstacleToChange(*s, 3, time.Now()); !strings.Contains(got, "before 0.6.0") {
			t.Errorf("in the state %s, the obstacle is %q", state, got)
		}
	}
	s.State, s.Peers = api.StateHealthy, s.Peers[2:]
	if got := health.ObstacleToRestart(*s, time.Now()); got != "" {
		t.Errorf("a standalone peer meets no other release, but has the obstacle %q", got)
	}
}
