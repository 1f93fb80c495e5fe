package cluster_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cluster/offline"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
)

// startFixedCluster starts peers that keep their addresses, so that they find each other after all have stopped.
func startFixedCluster(t *testing.T, nw *memnet.Network, size int) []*testPeer {
	t.Helper()
	peers := startCluster(t, nw, size, fixedPorts)
	for _, p := range peers {
		p.waitContacts(size)
		p.waitSnapshot()
	}
	return peers
}

// waitContacts waits until the peer has met all peers, which it then remembers.
func (p *testPeer) waitContacts(peers int) {
	p.t.Helper()
	testutil.Eventually(p.t, func() error {
		p.status()
		stored, err := p.dir.LoadAddresses()
		met := 1
		for id, address := range stored {
			if id != p.ID() && address.Epoch > 0 && address.Peer != "" {
				met++
			}
		}
		if err == nil && met < peers {
			err = fmt.Errorf("%s remembers only %v", p.cfg.Name, stored)
		}
		return err
	})
}

func stopAll(peers ...*testPeer) {
	for _, p := range peers {
		p.stop()
	}
}

func startAll(peers ...*testPeer) {
	for _, p := range peers {
		p.start()
	}
	for _, p := range peers {
		p.waitReady()
	}
}

func TestOldClusterDoesNotReturnAfterARecovery(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		peers := startFixedCluster(t, nw, 3)
		stopAll(peers...)
		if _, err := offline.Recover(peers[0].path); err != nil {
			t.Fatal(err)
		}
		startAll(peers[0])
		for _, p := range peers[1:] {
			if err := p.open(); !errors.Is(err, cluster.ErrSuperseded) {
				t.Errorf("%s starts with %v", p.cfg.Name, err)
			}
			p.stop()
		}

		// The advice promises that the old cluster starts again once the recovered peer has stopped.
		peers[0].stop()
		startAll(peers[1:]...)
	})
}

func TestClusterInUseSurvivesAMistakenRecovery(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		peers := startFixedCluster(t, nw, 3)
		peers[0].stop()
		if _, err := offline.Recover(peers[0].path); err != nil {
			t.Fatal(err)
		}
		startAll(peers[0])
		for _, p := range peers[1:] {
			p.stop()
			startAll(p)
		}

		// No peer can vouch for the cluster if all restart together, so each must remember that it has gone on.
		for _, p := range peers[1:] {
			testutil.Eventually(t, func() error {
				stored, err := p.dir.LoadAddresses()
				if err == nil && stored[peers[0].ID()].Epoch > 0 {
					err = fmt.Errorf("%s has not noticed the recovery", p.cfg.Name)
				}
				return err
			})
		}
		stopAll(peers[1:]...)
		startAll(peers[1:]...)
	})
}
