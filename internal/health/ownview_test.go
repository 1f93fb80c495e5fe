package health_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// findingOf returns the worst finding of a rule.
func findingOf(c api.Check, rule string) api.Finding {
	return c.Findings[slices.IndexFunc(c.Findings, func(f api.Finding) bool { return f.Rule == rule })]
}

func TestFewerVotersThanConfigured(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		voters, expect int
		mentioned      bool
		level          api.Level
	}{
		{1, 0, false, api.LevelOK},
		{1, 1, false, api.LevelOK},
		{3, 1, false, api.LevelOK},
		{1, 3, true, api.LevelWarn},
		{3, 5, true, api.LevelOK}, // The peers of a cluster that was scaled down still have the old setting.
	} {
		s := testutil.HealthyStatus()
		s.Leader, s.Peers = "a", s.Peers[:test.voters]
		s.Peers[0].BootstrapExpect = test.expect
		health.Summarize(s, health.LocalPeer{Ready: true})
		c := checkStatus(s)
		if s.State != api.StateHealthy || c.Level != test.level ||
			strings.Contains(s.Sentence, "-bootstrap-expect") != test.mentioned {
			t.Errorf("%+v: got %s, %q, and %+v", test, s.State, s.Sentence, c.Findings[0])
		}
	}
}

func TestPeerOutsideAClusterPassesNoRule(t *testing.T) {
	t.Parallel()
	for uptime, want := range map[time.Duration]api.Level{time.Second: api.LevelWarn, time.Minute: api.LevelCrit} {
		s := &api.Status{SeenBy: "a", Peers: []api.PeerStatus{
			{Name: "a", Role: api.RoleJoining, Health: api.HealthOK, UptimeMS: uptime.Milliseconds()},
		}}
		health.Summarize(s, health.LocalPeer{UnavailableFor: uptime})
		c := checkStatus(s)
		if c.Level != want || c.Findings[len(c.Findings)-1].Level != api.LevelUnknown ||
			strings.Contains(c.Findings[0].Next, "recovery") {
			t.Errorf("after %v: got %+v", uptime, c.Findings)
		}
		if size := health.CheckSize(*s, 3); size[0].Level != api.LevelUnknown {
			t.Errorf("got %+v", size)
		}
	}
}

func TestOutdatedRegistryIsNoFinding(t *testing.T) {
	t.Parallel()
	for _, ready := range []bool{false, true} {
		s := testutil.HealthyStatus()
		s.Peers[0].Serving, s.Peers[0].Missing = new(false), []registry.ProducerID{"n:1"}
		s.LostTopics, s.Lost = 1, []registry.LostTopics{{NSQD: "n:1", Topics: 1, First: []string{"t"}}}
		health.Summarize(s, health.LocalPeer{Ready: ready, UnavailableFor: time.Minute})
		c := health.Check(health.Facts{Status: *s, Drained: []registry.ProducerID{"n:1"}})
		for _, rule := range []string{"topics", "missing", "drained"} {
			if f := findingOf(c, rule); f.Level != api.LevelUnknown {
				t.Errorf("ready %v: got %+v", ready, f)
			}
		}
		if f := findingOf(c, "quorum"); !strings.Contains(f.Next, "works at b, c") {
			t.Errorf("ready %v: got %+v", ready, f)
		}
		if !ready && s.LostTopics > 0 {
			t.Error("a peer that has not caught up reports lost topics")
		}
	}
}

func TestRestartOfAPeerGetsNoDrasticAdvice(t *testing.T) {
	t.Parallel()
	for down, wantRemoval := range map[time.Duration]bool{20 * time.Second: false, time.Hour: true} {
		s := testutil.HealthyStatus()
		s.Peers[2].Health, s.Peers[2].LastContactMS = api.HealthDown, down.Milliseconds()
		if f := findingOf(checkStatus(s), "peers"); strings.Contains(f.Next, "peer remove") != wantRemoval {
			t.Errorf("down for %v: got %+v", down, f)
		}
	}
	s := testutil.HealthyStatus()
	s.Peers[1].Serving, s.Peers[1].UptimeMS = new(false), 900
	health.Summarize(s, health.LocalPeer{Ready: true})
	if f := findingOf(checkStatus(s), "peers"); f.Level != api.LevelWarn || strings.Contains(f.Next, "start it") {
		t.Errorf("just started: got %+v", f)
	}
}

func TestStatusSaysThatRestoredTopicsHaveNoNSQD(t *testing.T) {
	t.Parallel()
	s := testutil.HealthyStatus()
	s.Counts.Topics = 2
	if health.Summarize(s, health.LocalPeer{Ready: true}); !strings.HasSuffix(s.Sentence, "No nsqd is connected.") {
		t.Error(s.Sentence)
	}
}

func TestClockSkewIsReported(t *testing.T) {
	t.Parallel()
	for offset, want := range map[time.Duration]api.Level{time.Second: api.LevelOK, -48 * time.Hour: api.LevelWarn} {
		s := testutil.HealthyStatus()
		s.Peers[0].ClockOffsetMS, s.Peers[2].ClockOffsetMS = new(int64(0)), new(offset.Milliseconds())
		f := findingOf(checkStatus(s), "clocks")
		if f.Level != want || want == api.LevelWarn && f.What != "the clock of a is 48h0m0s ahead of that of c" {
			t.Errorf("offset %v: got %+v", offset, f)
		}
	}
}

func TestPeerThatDoesNotRespondMayBeRunning(t *testing.T) {
	for _, downFor := range []time.Duration{time.Second, time.Hour} {
		s := testutil.HealthyStatus()
		s.Peers[2].Health, s.Peers[2].LastContactMS = api.HealthDown, downFor.Milliseconds()
		if f := findingOf(checkStatus(s), "peers"); !strings.Contains(f.Next, "network between it and "+s.SeenBy) {
			t.Errorf("after %v: got %+v", downFor, f)
		}
	}
}
