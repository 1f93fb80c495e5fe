package cluster_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
)

// TestPeersTellWhomTheyReach: each peer, not only the leader, keeps in touch with
// all others, and what it tells of its sessions reaches them.
func TestPeersTellWhomTheyReach(t *testing.T) {
	t.Parallel() // it waits most of the time
	const patience = 25 * time.Second
	peers := startCluster(t, 3, func(c *cluster.Config) {
		name := c.Name
		c.Describe = func(p *api.PeerStatus) {
			p.Sessions, p.Pending, p.PendingMS = 5, 7, 41_000
			for i := range 12 {
				p.Shared = append(p.Shared, api.SharedAddress{First: name, Second: fmt.Sprint(i)})
			}
		}
	})
	var s api.Status
	testutil.Eventually(t, func() error {
		s = peers[0].status()
		for _, p := range s.Peers {
			if len(p.Contacts) != len(peers) {
				return fmt.Errorf("%s has reached %v", p.Name, p.Contacts)
			}
		}
		return nil
	})
	for _, p := range s.Peers {
		if p.BootstrapExpect != len(peers) || p.ClockOffsetMS == nil || *p.ClockOffsetMS != 0 {
			t.Errorf("%s expects %d peers, and has the clock offset %v", p.Name, p.BootstrapExpect, p.ClockOffsetMS)
		}
		for _, c := range p.Contacts {
			if limit := patience.Milliseconds(); c.AgeMS < 0 || c.AgeMS > limit || c.ID == p.ID && c.AgeMS != 0 {
				t.Errorf("%s: %+v", p.Name, c)
			}
		}
		if p.Sessions != 5 || p.Pending != 7 || p.PendingMS != 41_000 || len(p.Shared) != 10 || p.Shared[9].First != p.Name || p.UptimeMS <= 0 {
			t.Errorf("%+v", p)
		}
	}
}

func TestStatusCountsNSQDsOfFormerMembers(t *testing.T) {
	t.Parallel()
	leader, followers := leaderOf(t, startCluster(t, 3))
	removed := followers[0]
	openSession(removed, 1, "stranded", "t")
	openSession(removed, 2, "connected", "t")
	openSession(leader, 1, "connected", "t")
	removed.stop()
	if _, err := leader.RemovePeer(t.Context(), removed.cfg.Name, cluster.RemoveHow{}); err != nil {
		t.Fatal(err)
	}
	testutil.Eventually(t, func() error {
		if n := leader.status().StrandedNSQDs; n != 1 {
			return fmt.Errorf("%d stranded nsqds, want 1", n)
		}
		return nil
	})
}

// The daemon's details take the mutex that each PING needs, and consensus queries the peers several times a second.
func TestOnlyAStatusForOperatorsCollectsDetails(t *testing.T) {
	t.Parallel()
	var described atomic.Int64
	peers := startCluster(t, 2, func(c *cluster.Config) {
		c.Describe = func(*api.PeerStatus) { described.Add(1) }
	})
	leader, followers := leaderOf(t, peers)
	const requests = 200
	start, before := time.Now(), described.Load()
	for range requests / 2 {
		leader.Orphans(t.Context())
		followers[0].Orphans(t.Context())
	}
	// Each peer polls both every 2 s for its log.
	if got, polls := described.Load()-before, 4*int64(2+time.Since(start)/(2*time.Second)); got > polls {
		t.Errorf("details were collected %d times during %d brief requests, want at most %d", got, requests, polls)
	}
}
