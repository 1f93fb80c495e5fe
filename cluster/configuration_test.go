package cluster_test

import (
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/memnet"
)

// A peer that cannot be reached may be running. One that comes under its name takes its
// place when nobody has heard it for long, or once it is removed.
func TestReplaceAPeerThatCannotBeReached(t *testing.T) {
	t.Parallel()
	for name, isRemoved := range map[string]bool{"removed": true, "silent for long": false} {
		runInBubble(t, name, func(t *testing.T, nw *memnet.Network) {
			peers := startCluster(t, nw, 3)
			leader, followers := leaderOf(t, peers)
			old := followers[0]
			began := time.Now()
			nw.Cut(old.host())
			old.stop()
			next := startPeer(t, nw, old.cfg.Name, func(c *cluster.Config) {
				c.Stack, c.Join = nw.Host("next"), []string{leader.GossipAddr()}
			})
			next.waitsFor("lookupctl peer remove " + string(old.ID()))
			if isRemoved {
				if _, err := leader.RemovePeer(asked(t), string(old.ID()), cluster.RemoveHow{}); err != nil {
					t.Fatal(err)
				}
			} else {
				// Its last response came shortly before the cut.
				time.Sleep(inactiveTimeout - 5*time.Second - time.Since(began))
				if !leader.IsMember(old.ID()) {
					t.Error("the peer is replaced before the timeout")
				}
			}
			began = time.Now()
			next.waitReady()
			wantElapsed(t, "the new peer is ready", began, 0, 10*time.Second)
			for _, p := range leader.status().Peers {
				if p.ID == old.ID() {
					t.Errorf("%+v", p)
				}
			}
		})
	}
}
