package cluster_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// With the default timing, the leader's read round and its status requests time out on such links.
func TestRaftTimingCoversSlowLinks(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		peers := startCluster(t, nw, 3, func(c *cluster.Config) { c.RaftTiming = 3 })
		leader, followers := leaderOf(t, peers)
		leader.propose(registry.CreateTopic{Topic: "orders"})
		leader.waitFormat()
		nw.SetLatency(300 * time.Millisecond)

		if topics, _ := leader.topics(); !slices.Equal(topics, []string{"orders"}) {
			t.Errorf("topics = %v", topics)
		}
		// The first request may need a handshake, but with a timeout below the round trip no attempt can succeed.
		testutil.Eventually(t, func() error {
			removal, err := leader.RemovePeer(asked(t), followers[0].cfg.Name, cluster.RemoveHow{DryRun: true})
			if err == nil && removal.Before.Up != 3 {
				err = fmt.Errorf("RemovePeer() = %+v, want three peers up", removal)
			}
			return err
		})
	})
}
