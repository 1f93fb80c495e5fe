package health_test

import (
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestSummarizeAgreesWithWhatPeersServe(t *testing.T) {
	const last = "one more failure stops the cluster."
	stopServing := func(p *api.PeerStatus) { p.Serving, p.UnavailableMS = new(false), 30_000 }
	kill := func(p *api.PeerStatus) { *p = api.PeerStatus{Name: p.Name, Role: p.Role, Health: api.HealthDown} }
	loseQuorum := func(s *api.Status) {
		s.Leader = ""
		stopServing(&s.Peers[0])
		kill(&s.Peers[1])
		kill(&s.Peers[2])
	}
	for name, test := range map[string]struct {
		change    func(*api.Status)
		state     api.State
		tolerance int
		sentence  string
	}{
		"starting peer does not say whether it serves": {
			func(s *api.Status) { s.Peers[2].Serving = nil },
			api.StateHealthy, 1, "Healthy. 3 of 3 peers up; can lose 1.",
		},
		"other peer responds but cannot serve": {
			func(s *api.Status) { stopServing(&s.Peers[2]) },
			api.StateDegraded, 0, "Degraded. 3 of 3 peers up (stuck: c); " + last,
		},
		"lookups would outlast the quorum": {
			func(s *api.Status) {
				s.Peers[0].OnNoQuorum, s.Peers[1].OnNoQuorum = api.NoQuorumStale, api.NoQuorumStale
				kill(&s.Peers[2])
			},
			api.StateDegraded, 0,
			"Degraded. 2 of 3 peers up (down: c); after one more failure, lookups return possibly stale data.",
		},
		"the only peer that would serve stale data may fail next": {
			func(s *api.Status) { s.Peers[0].OnNoQuorum = api.NoQuorumStale; kill(&s.Peers[2]) },
			api.StateDegraded, 0, "Degraded. 2 of 3 peers up (down: c); " + last,
		},
		"local peer cannot serve": {
			func(s *api.Status) { stopServing(&s.Peers[0]) },
			api.StateNoQuorum, 0, "No quorum for 30s. 3 of 3 peers up (stuck: a); lookups answer 503, " +
				"nsqds stay connected. Lookups still work at b, c.",
		},
		"only the leader serves": {
			func(s *api.Status) { s.Leader = "a"; stopServing(&s.Peers[1]); stopServing(&s.Peers[2]) },
			api.StateDegraded, 0, "Degraded. 3 of 3 peers up (stuck: b, c); " + last,
		},
		"dials between followers are blocked one way": {
			func(s *api.Status) { s.Peers[2].Contacts[0].AgeMS = 8000 },
			api.StateDegraded, 0, "Degraded. 3 of 3 peers up; " + last + " Peer c cannot reach a.",
		},
		"full disk": {
			func(s *api.Status) { s.Peers[2].DiskLow = new(true) },
			api.StateDegraded, 1,
			"Degraded. 3 of 3 peers up; can lose 1. The disk of c cannot take new topics and channels.",
		},
		"election": {
			func(s *api.Status) { s.Leader = ""; kill(&s.Peers[1]) },
			api.StateDegraded, 0, "Degraded. 2 of 3 peers up (down: b); " + last + " An election is in progress.",
		},
		"new peer catches up": {
			func(s *api.Status) { s.Peers[2].Role, s.Peers[2].Serving = api.RoleNonVoter, new(false) },
			api.StateDegraded, 0, "Joining: c. 3 of 3 peers up; " + last + " Wait for Healthy.",
		},
		"no quorum": {
			loseQuorum, api.StateNoQuorum, 0,
			"No quorum for 30s. 1 of 3 peers up (down: b, c); lookups answer 503, nsqds stay connected. " +
				"This is the view of a.",
		},
		"no quorum in stale mode": {
			func(s *api.Status) { loseQuorum(s); s.Peers[0].OnNoQuorum = api.NoQuorumStale },
			api.StateNoQuorum, 0, "No quorum for 30s. 1 of 3 peers up (down: b, c); " +
				"lookups return possibly stale data, nsqds stay connected. This is the view of a.",
		},
	} {
		s := testutil.HealthyStatus()
		test.change(s)
		unavailableFor := time.Duration(s.Peers[0].UnavailableMS) * time.Millisecond
		health.Summarize(s, health.LocalPeer{Ready: true, UnavailableFor: unavailableFor})
		if s.State != test.state || s.Tolerance != test.tolerance || s.Sentence != test.sentence {
			t.Errorf("%s: got %s, tolerance %d, %q", name, s.State, s.Tolerance, s.Sentence)
		}
	}
}

func TestStalledWritesAreNotReportedAsFailingLookups(t *testing.T) {
	s := api.Status{ClusterID: "c", Leader: "a", Peers: []api.PeerStatus{{Name: "a", Health: api.HealthOK}}}
	health.Summarize(&s, health.LocalPeer{Ready: true, UnavailableFor: 4 * time.Second, OnlyWritesFail: true})
	want := "Degraded. 1 of 1 peers up; lookups work, but no change has been committed for 4s."
	if s.State != api.StateDegraded || s.Sentence != want {
		t.Errorf("%s: %s", s.State, s.Sentence)
	}
}

func TestPeerThatCatchesUpDoesNotDenyTheQuorum(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		leader string
		local  health.LocalPeer
		state  api.State
		want   string
	}{
		{"b", health.LocalPeer{UnavailableFor: time.Second}, api.StateStarting, "Starting. Catching up;"},
		{"b", health.LocalPeer{UnavailableFor: time.Minute}, api.StateNoQuorum, "Not caught up for 1m0s."},
		{"b", health.LocalPeer{UnavailableFor: time.Minute, Ready: true}, api.StateNoQuorum, "Not caught up"},
		{"", health.LocalPeer{UnavailableFor: time.Minute}, api.StateNoQuorum, "No quorum for 1m0s."},
	} {
		s := testutil.HealthyStatus()
		s.Leader, s.Peers[0].Serving, s.Peers[0].Lag = test.leader, new(false), 1000
		if health.Summarize(s, test.local); s.State != test.state || !strings.HasPrefix(s.Sentence, test.want) {
			t.Errorf("%+v: got %s, %q", test, s.State, s.Sentence)
		}
	}
}
