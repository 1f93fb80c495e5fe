package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func TestLaggingPeerIsOverloadedOnlyWhileALeaderConfirms(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		peers := startCluster(t, nw, 3)
		leader, followers := leaderOf(t, peers)
		lagging := followers[0]
		if err := lagging.DisableRaftTimeouts(); err != nil {
			t.Fatal(err)
		}
		wantFailure := func(overloaded bool) {
			t.Helper()
			testutil.Eventually(t, func() error {
				ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
				defer cancel()
				_, readErr := lagging.Await(ctx, cluster.Linearizable)
				for _, err := range []error{readErr, lagging.Serving()} {
					if !errors.Is(err, cluster.ErrNoQuorum) || errors.Is(err, cluster.ErrOverloaded) != overloaded {
						return fmt.Errorf("got %w, want overloaded=%t", err, overloaded)
					}
				}
				if lagging.UnavailableFor() < lagging.FailFastAfter()+time.Second/2 {
					return errors.New("reads still wait for a barrier")
				}
				return nil
			})
		}

		lagging.block(leader) // The peer still reaches the leader, but gets no entries.
		leader.propose(registry.CreateTopic{Topic: "t"})
		wantFailure(true)
		leader.block(lagging)
		wantFailure(false)
	})
}
