package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// A leader whose raft hangs keeps its followers by its heartbeats. It must leave them to another peer.
func TestStuckLeaderIsReplaced(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		leader, followers := leaderOf(t, startCluster(t, nw, 3))
		leader.waitFormat()
		release, hung := leader.HangRaft(), time.Now()
		defer release()

		testutil.Eventually(t, func() error {
			if leader.Works() == nil {
				return errors.New("it says that it works")
			}
			return leader.Alive()
		})
		wantElapsed(t, "the watchdog notices", hung, 6*time.Second, 8*time.Second)
		if s := followers[0].status(); s.State == api.StateHealthy {
			t.Errorf("status says: %s", s.Sentence)
		}
		followers[0].propose(registry.CreateTopic{Topic: "orders"})
		wantElapsed(t, "the write is committed", hung, 0, 9*time.Second)
		if name := followers[0].Leader(); name == leader.cfg.Name {
			t.Errorf("%s still leads", name)
		}

		release()
		testutil.Eventually(t, func() error {
			if err := leader.Works(); err != nil {
				return err
			}
			if s := followers[0].status(); s.State != api.StateHealthy {
				return fmt.Errorf("status says: %s", s.Sentence)
			}
			return nil
		})
		if topics, _ := leader.topics(); !slices.Equal(topics, []string{"orders"}) {
			t.Errorf("topics %v", topics)
		}
	})
}
