package cluster_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// With Raft's own timeouts out of the way, only the failover can start an election. This also pins
// the library behaviour that it relies on: a local TimeoutNowRequest wins the votes of peers that
// still know a leader.
func TestFailoverNeedsNoRaftTimeout(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]struct {
		inject func(leader *testPeer, followers []*testPeer)
		within time.Duration
	}{
		"leader stops": {
			func(leader *testPeer, _ []*testPeer) { leader.stop() }, 50 * time.Millisecond,
		},
		"leader is silent": {
			func(leader *testPeer, _ []*testPeer) { leader.nw.Cut(leader.host()) }, 600 * time.Millisecond,
		},
		"leader only sends": {
			func(leader *testPeer, followers []*testPeer) { leader.block(followers...) }, 3 * time.Second,
		},
	} {
		runInBubble(t, name, func(t *testing.T, nw *memnet.Network) {
			peers := startCluster(t, nw, 3)
			leader, followers := leaderOf(t, peers)
			leader.propose(registry.CreateTopic{Topic: "before"})
			for _, follower := range followers {
				if err := follower.DisableRaftTimeouts(); err != nil {
					t.Fatal(err)
				}
			}
			fault.inject(leader, followers)
			failed := time.Now()

			followers[0].propose(registry.CreateTopic{Topic: "during"})
			wantElapsed(t, "the write is committed", failed, 0, fault.within)
			leaderOf(t, followers)
			if topics, _ := followers[1].topics(); !slices.Equal(topics, []string{"before", "during"}) {
				t.Errorf("topics = %v", topics)
			}
		})
	}
}

func TestFollowerThatCannotDialLeaderIsUnavailableAndStartsNoElection(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		peers := startCluster(t, nw, 3)
		leader, followers := leaderOf(t, peers)
		cut, term := followers[0], leader.RaftInfo().Term
		leader.block(cut)

		// The context has no deadline, so the read returns only if it fails fast.
		testutil.Eventually(t, func() error {
			if cut.UnavailableFor() < cut.FailFastAfter() {
				return errors.New("the peer still waits for its leader")
			}
			return nil
		})
		if _, err := cut.Await(t.Context(), cluster.Linearizable); !errors.Is(err, cluster.ErrNoQuorum) {
			t.Errorf("Await() = %v, want ErrNoQuorum", err)
		}
		if err := cut.Serving(); !errors.Is(err, cluster.ErrNoQuorum) || !cut.HasLeader() {
			t.Errorf("Serving() = %v with leader %q, want ErrNoQuorum despite a leader", err, cut.Leader())
		}
		if now := leader.RaftInfo().Term; now != term {
			t.Errorf("the term went from %d to %d", term, now)
		}

		// The peer responds to the leader, but nothing may depend on it.
		_, err := leader.TransferLeadership(asked(t), cluster.TransferHow{To: cut.cfg.Name})
		if !errors.Is(err, cluster.ErrPeerDown) {
			t.Errorf("TransferLeadership() = %v, want ErrPeerDown", err)
		}
		_, err = leader.RemovePeer(asked(t), followers[1].cfg.Name, cluster.RemoveHow{})
		if !errors.Is(err, cluster.ErrWouldLoseQuorum) {
			t.Errorf("RemovePeer() = %v, want ErrWouldLoseQuorum", err)
		}

		nw.Heal()
		testutil.Eventually(t, cut.Serving)
	})
}

func TestOnlyVoterLeadsWithoutRaftTimeout(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		p := startPeer(t, nw, "solo", nil)
		if err := p.DisableRaftTimeouts(); err != nil {
			t.Fatal(err)
		}
		testutil.Eventually(t, p.Serving)
	})
}

// As in a second rolling restart, the successor still has pooled connections from its earlier term.
func TestTransferToAFormerLeaderAfterRestarts(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		peers := startCluster(t, nw, 3, fixedPorts)
		first, others := leaderOf(t, peers)
		first.waitFormat()
		transfer := func(to *testPeer) {
			t.Helper()
			got, err := to.TransferLeadership(asked(t), cluster.TransferHow{To: to.cfg.Name})
			if err != nil || got.New != to.cfg.Name {
				t.Fatalf("transfer to %s: %+v, %v", to.cfg.Name, got, err)
			}
		}
		for i, restarted := range others {
			transfer(others[1-i])
			restarted.stop()
			restarted.cfg.Join = []string{first.GossipAddr()}
			restarted.start()
			restarted.waitReady()
			// A peer can be ready while the leader's calls to it still back off from the dials that failed.
			testutil.Eventually(t, func() error {
				how := cluster.TransferHow{To: restarted.cfg.Name, DryRun: true}
				_, err := restarted.TransferLeadership(asked(t), how)
				return err
			})
		}
		for _, p := range peers {
			if err := p.DisableRaftTimeouts(); err != nil {
				t.Fatal(err)
			}
		}
		transfer(first)
	})
}
