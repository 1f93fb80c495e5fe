package status_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

// pollInterval is how often each peer polls the others.
const pollInterval = 2 * time.Second

// Each peer, not only the leader, keeps in touch with all others, and what it tells of its sessions reaches them.
func TestPeersTellWhomTheyReach(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		peers := startCluster(t, network, 3, func(p *peer) {
			p.sessions.stats = session.Stats{Sessions: 5, DeclaredPending: 7, PendingFor: 41 * time.Second}
			for i := range 12 {
				shared := api.SharedAddress{First: p.cfg.Name, Second: fmt.Sprint(i)}
				p.sessions.shared = append(p.sessions.shared, shared)
			}
		})
		time.Sleep(time.Minute)
		for _, p := range peers[0].status().Peers {
			if p.BootstrapExpect != len(peers) || p.ClockOffsetMS == nil || *p.ClockOffsetMS != 0 {
				t.Errorf("%s expects %d peers, and has the clock offset %v", p.Name, p.BootstrapExpect, p.ClockOffsetMS)
			}
			if len(p.Contacts) != len(peers) {
				t.Errorf("%s has reached %v", p.Name, p.Contacts)
			}
			for _, c := range p.Contacts {
				if c.AgeMS < 0 || c.AgeMS > pollInterval.Milliseconds() || c.ID == p.ID && c.AgeMS != 0 {
					t.Errorf("%s: %+v", p.Name, c)
				}
			}
			if p.Sessions != 5 || p.Pending != 7 || p.PendingMS != 41_000 || p.UptimeMS <= 0 ||
				len(p.Shared) != 10 || p.Shared[9].First != p.Name {
				t.Errorf("%+v", p)
			}
		}
	})
}

func TestStatusCountsNSQDsOfFormerMembers(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		leader, followers := leaderOf(t, startCluster(t, network, 3))
		removed := followers[0]
		removed.connect("stranded", "192.0.2.1")
		removed.connect("connected", "192.0.2.2")
		leader.connect("connected", "192.0.2.2")
		removed.stop()
		if _, err := leader.node.RemovePeer(t.Context(), removed.cfg.Name, cluster.RemoveHow{}); err != nil {
			t.Fatal(err)
		}
		testutil.Eventually(t, func() error {
			if n := leader.status().StrandedNSQDs; n != 1 {
				return fmt.Errorf("%d stranded nsqds, want 1", n)
			}
			return nil
		})
	})
}

// For 45 s after an election or a start, the leader reports a group of orphans for each healthy peer. It is empty.
func TestStatusDoesNotReadHealthySessions(t *testing.T) {
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		peers := startCluster(t, network, 3)
		allocations := func(newSessions int) float64 {
			p := peers[0]
			var commands []registry.Command
			for range newSessions {
				commands = append(commands, p.newSession(fmt.Sprint("nsqd", p.sessions.opened), "192.0.2.1"))
			}
			for part := range slices.Chunk(commands, 100) {
				p.propose(part...)
			}
			time.Sleep(time.Minute) // A peer that has just started looks for its nsqds among all.
			leader, _ := leaderOf(t, peers)
			leader.node.HandOver(t.Context())
			time.Sleep(pollInterval)
			if len(p.node.Orphans(t.Context())) == 0 {
				t.Fatal("the new leader reports no group")
			}
			return testing.AllocsPerRun(10, func() { p.status() })
		}
		const added = 1500 // The count includes what the peers allocate in the background, which varies.
		if small, large := allocations(1), allocations(added); large-small > added/2 {
			t.Errorf("a status has %.0f allocations, and %.0f with %d more sessions", small, large, added)
		}
	})
}

// The details take the mutex that each PING needs, and consensus queries the peers several times a second. The state
// log must not add a poll to that of the failure detector either.
func TestOnlyAStatusForOperatorsCollectsDetails(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		peers := startCluster(t, network, 2)
		const polls = 30
		start, before := time.Now(), peers[0].described.Load()
		for range 100 {
			for _, p := range peers {
				p.node.Orphans(t.Context())
			}
		}
		time.Sleep(polls*pollInterval - time.Since(start))
		// A poll of each peer may coincide with either end of the measurement.
		if got := peers[0].described.Load() - before; got < 2*(polls-1) || got > 2*(polls+1) {
			t.Errorf("the details were collected %d times, want once for each of %d polls of both peers", got, polls)
		}
	})
}

func TestChangesInHealthAreLogged(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		_, followers := leaderOf(t, startCluster(t, network, 3))
		expect := func(want string) {
			t.Helper()
			time.Sleep(4 * pollInterval)
			if got := followers[0].log.take(); strings.Count(got, "\n") != 1 || !strings.Contains(got, want) {
				t.Errorf("logged %q, want one line with %q", got, want)
			}
		}
		expect(`level=INFO msg="Healthy`)
		followers[1].stop()
		expect(`level=WARN msg="Degraded`)
	})
}
