package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func TestFailoverDoesNotWaitForAFailedFollower(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		leader, followers := leaderOf(t, startCluster(t, nw, 5))
		leader.waitFormat()
		for _, follower := range followers {
			// The survivors must not need a dial, so each peer first connects to all others.
			testutil.Eventually(t, func() error {
				for _, p := range follower.status().Peers {
					if p.Health != api.HealthOK {
						return fmt.Errorf("%s has no connection to %s", follower.cfg.Name, p.Name)
					}
				}
				return nil
			})
		}
		for _, follower := range followers {
			if err := follower.DisableRaftTimeouts(); err != nil {
				t.Fatal(err)
			}
		}
		// The first follower has the lowest ID, so it would be the best candidate.
		nw.Cut(leader.host())
		nw.Cut(followers[0].host())
		failed := time.Now()
		followers[1].propose(registry.CreateTopic{Topic: "during"})
		wantElapsed(t, "the write is committed", failed, 0, 750*time.Millisecond) // A poll would wait 300 ms more.
	})
}
