package metrics

import (
	"context"
	"errors"
	"net/http/httptest"
	"regexp"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

func TestClusterExportsCachedStatus(t *testing.T) {
	t.Parallel()
	asked := 0
	m := &Cluster{Status: func(context.Context) (api.Status, error) {
		asked++
		return api.Status{
			SeenBy: "a", Leader: "a", State: api.StateDegraded, Tolerance: 1, StatesDifferAt: 7,
			ChannelRepair: api.ChannelRepair{StuckPauses: 4},
			RefusedClients: api.RefusedClients{Refusals: []api.Refusal{
				{Kind: "consumer", Clients: 2}, {Kind: "consumer", Clients: 3}, {Kind: "nsqd", Clients: 1},
			}},
			Peers: []api.PeerStatus{
				{
					Name: "a", ID: "a-1", Role: api.RoleLeader, Health: api.HealthOK,
					Foreign: []api.ForeignPeer{
						{ID: "x-1", InJoin: true}, {ID: "y-1", InJoin: true}, {ID: "z-1"}, {ID: "b-1"},
					},
					PeerSessions: api.PeerSessions{Missing: []registry.ProducerID{"n1:4150"}},
				},
				{
					Name: "b", ID: "b-1", Role: api.RoleVoter, Health: api.HealthDown,
					PeerSessions: api.PeerSessions{Orphans: 2},
				},
				{Name: "b", ID: "b-2", Role: api.RoleJoining, Health: api.HealthOK, Lag: 9},
				{
					Name: "c", ID: "c-1", Role: api.RoleNonVoter, Health: api.HealthOK,
					PeerSessions: api.PeerSessions{Orphans: 1},
					Foreign:      []api.ForeignPeer{{ID: "x-1", InJoin: true}},
				},
			},
		}, nil
	}, Sizes: func() cluster.Sizes {
		return cluster.Sizes{
			LogBytes: 10, StateBytes: 20, LastSnapshot: time.UnixMilli(1500), GossipAlive: 2, GossipAbsent: 1,
			ActiveProducers: 5, SuspendedProducers: 6, Tombstones: 7,
		}
	}, Sessions: func() session.Stats { return session.Stats{Sessions: 9, Suspended: 2} }}
	want := `lookupd_failure_tolerance 1
lookupd_gossip_members{state="absent"} 1
lookupd_gossip_members{state="alive"} 2
lookupd_healthy 0
lookupd_log_bytes 10
lookupd_lost_topics 0
lookupd_nsqds_missing 1
lookupd_orphans 3
lookupd_peer_lag_entries{peer="a"} 0
lookupd_peer_lag_entries{peer="b-2"} 9
lookupd_peer_lag_entries{peer="c"} 0
lookupd_peer_up{peer="b"} 0
lookupd_peer_up{peer="b-2"} 1
lookupd_peer_up{peer="c"} 1
lookupd_peers{suffrage="foreign"} 3
lookupd_peers{suffrage="joining"} 1
lookupd_peers{suffrage="non-voter"} 1
lookupd_peers{suffrage="voter"} 2
lookupd_producers{state="active"} 5
lookupd_producers{state="suspended"} 6
lookupd_refused_clients{kind="consumer"} 5
lookupd_refused_clients{kind="http"} 0
lookupd_refused_clients{kind="nsqd"} 1
lookupd_refused_clients{kind="peer"} 0
lookupd_refused_clients{kind="writer"} 0
lookupd_sessions{state="open"} 7
lookupd_sessions{state="orphan"} 3
lookupd_sessions{state="suspended"} 2
lookupd_snapshot_timestamp_seconds 1.5
lookupd_state_bytes 20
lookupd_states_differ 1
lookupd_stuck_pauses 4
lookupd_tombstones 7
`
	reg := prometheus.NewRegistry()
	reg.MustRegister(Collector(m.Collect))
	for range 2 { // The second scrape uses the cache.
		answer := httptest.NewRecorder()
		promhttp.HandlerFor(reg, promhttp.HandlerOpts{}).ServeHTTP(answer, httptest.NewRequest("GET", "/metrics", nil))
		got := regexp.MustCompile("(?m)^#.*\n").ReplaceAllString(answer.Body.String(), "")
		if got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	}
	if asked != 1 {
		t.Errorf("the peers were asked %d times within %s", asked, maxStatusAge)
	}
}

func TestClusterEmitsNothingWithoutStatus(t *testing.T) {
	t.Parallel()
	m := &Cluster{
		Status: func(context.Context) (api.Status, error) { return api.Status{}, errors.New("closed") },
	}
	reg := prometheus.NewRegistry()
	reg.MustRegister(Collector(m.Collect))
	if families, err := reg.Gather(); err != nil || len(families) > 0 {
		t.Error(families, err)
	}
}
