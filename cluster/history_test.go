package cluster_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cluster/offline"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// awaitHistory waits until the history has the lines in this order. It ignores elections that are not wanted.
func (p *testPeer) awaitHistory(want ...string) {
	p.t.Helper()
	testutil.Eventually(p.t, func() error {
		var got []string
		err := p.View(func(v *store.View) error {
			for _, e := range slices.Backward(v.Past()) {
				line := strings.TrimSpace(fmt.Sprint(e.Kind, " ", e.Member.Name(), " ", e.By))
				if e.Kind != registry.LeaderElected || slices.Contains(want, line) && !slices.Contains(got, line) {
					got = append(got, line)
				}
			}
			return nil
		})
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("the history is %q, want %q", got, want)
		}
		return err
	})
}

func TestHistoryRecordsChangesOfTheCluster(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		const operator = "10.0.0.1"
		ctx, cancel := context.WithTimeout(t.Context(), 3*testutil.Timeout)
		defer cancel()
		peers := startCluster(t, nw, 3)
		leader, followers := leaderOf(t, peers)
		leader.waitFormat()
		leader.awaitHistory()

		joiner := startPeer(t, nw, "p4", func(c *cluster.Config) {
			c.Join, c.NonVoter = []string{leader.GossipAddr()}, true
		})
		joiner.waitReady()
		joiner.stop()
		for _, dryRun := range []bool{true, false} {
			_, err := followers[0].RemovePeer(ctx, "p4", cluster.RemoveHow{DryRun: dryRun, By: operator})
			if err != nil {
				t.Fatal(err)
			}
		}
		want := []string{"peer_joined p4", "peer_removed p4 " + operator}
		leader.awaitHistory(want...)

		// Only the second of these moves the leadership.
		next := followers[1].cfg.Name
		for _, dryRun := range []bool{true, false, false} {
			how := cluster.TransferHow{To: next, DryRun: dryRun, By: operator}
			if _, err := followers[0].TransferLeadership(ctx, how); err != nil {
				t.Fatal(err)
			}
		}
		want = append(want, "leadership_transferred "+next+" "+operator)
		leader.awaitHistory(want...)

		for _, p := range peers {
			p.stop()
		}
		if _, err := offline.Recover(leader.path); err != nil {
			t.Fatal(err)
		}
		leader.start()
		leader.awaitHistory(append(want, "cluster_recovered "+leader.cfg.Name)...)
	})
}

func TestHistoryRecordsAnElection(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		leader, followers := leaderOf(t, startCluster(t, nw, 3))
		leader.waitFormat()
		leader.stop()
		next, _ := leaderOf(t, followers)
		next.awaitHistory("leader_elected " + next.cfg.Name)
	})
}
