package cluster_test

import (
	"fmt"
	"testing"

	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// The withdrawals come right after the failure, before any leader has noticed it. The timeout for
// orphans is longer than the test waits.
func TestFailedPeerKeepsNothingThatNSQDsWithdraw(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"leader", "follower"} {
		runInBubble(t, role, func(t *testing.T, nw *memnet.Network) {
			failed, followers := leaderOf(t, startCluster(t, nw, 3))
			live := followers[0]
			if role == "follower" {
				failed = followers[1]
			}
			session := func(seq uint64) registry.SessionID {
				return registry.SessionID{Node: live.ID(), Epoch: live.Epoch(), Seq: seq}
			}
			stops, deletes := openSession(live, 1, "stops", "gone"), openSession(live, 2, "deletes", "gone")
			moves := openSession(live, 3, "moves", "kept")
			openSession(failed, 1, "stops", "gone")
			openSession(failed, 2, "deletes", "gone")
			live.propose(registry.CloseSession{Session: session(3), Producer: moves.ID()})
			openSession(failed, 3, "moves", "kept")

			failed.stop()
			live.propose(
				registry.CloseSession{Session: session(1), Producer: stops.ID()},
				registry.Unregister{Session: session(2), Producer: deletes.ID(), Topic: "gone"})

			testutil.Eventually(t, func() error {
				if n := live.producers("gone"); n > 0 {
					return fmt.Errorf("%d nsqds are still listed", n)
				}
				return nil
			})
			if live.producers("kept") != 1 {
				t.Error("the nsqd whose only peer has failed is not listed")
			}
		})
	}
}
