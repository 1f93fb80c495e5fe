package cluster_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// silence drops all requests between a peer and the others, as if its host had failed.
func silence(firewalls map[string]*firewall, all []*testPeer, silent ...*testPeer) {
	for _, p := range all {
		firewalls[p.cfg.Name].block(silent...)
	}
	for _, p := range silent {
		firewalls[p.cfg.Name].block(all...)
	}
}

func TestFailoverDoesNotWaitForAFailedFollower(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		peers, firewalls := startFirewalledCluster(t, nw, 5, func(p *testPeer) {
			p.beforeOpen = (*cluster.Node).DisableCallTimeouts
		})
		leader, followers := leaderOf(t, peers)
		leader.waitFormat()
		for _, follower := range followers {
			// A dial would time out after 5 s. On an open connection, a call hangs for 30 s, which is longer than this
			// test waits.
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
		silence(firewalls, peers, leader, followers[0])
		ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
		defer cancel()
		if _, _, err := followers[1].Propose(ctx, registry.CreateTopic{Topic: "during"}); err != nil {
			t.Error(err)
		}
	})
}
