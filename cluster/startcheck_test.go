package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cluster/offline"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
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

func (p *testPeer) createTopics(prefix string, count int) {
	p.t.Helper()
	for i := range count {
		p.propose(registry.CreateTopic{Topic: fmt.Sprint(prefix, i)})
	}
}

// expectFatal returns the errors with which the peer's next run would exit.
func (p *testPeer) expectFatal() <-chan error {
	fatal := make(chan error, 1)
	p.cfg.OnFatal = func(err error) {
		select {
		case fatal <- err:
		default:
		}
	}
	return fatal
}

// revertMajority returns with two peers that run on older copies of their disks, and a stopped third one whose snapshot
// has the topics that they have lost. They have also lost that many leadership transfers, each of which began a term.
func revertMajority(
	t *testing.T, nw *memnet.Network, lostTopics, lostTransfers int,
) (reverted []*testPeer, third *testPeer) {
	t.Helper()
	peers := startFixedCluster(t, nw, 3)
	reverted, third = peers[:2], peers[2]
	stopAll(peers...)
	for _, p := range reverted {
		if err := os.CopyFS(p.path+".copy", os.DirFS(p.path)); err != nil {
			t.Fatal(err)
		}
	}
	startAll(peers...)
	for range lostTransfers {
		leader, _ := leaderOf(t, peers)
		if _, err := leader.TransferLeadership(asked(t), cluster.TransferHow{}); err != nil {
			t.Fatal(err)
		}
	}
	third.createTopics("lost", lostTopics)
	third.waitSnapshot()
	stopAll(peers...)
	for _, p := range reverted {
		p.path += ".copy"
		if err := os.Chmod(p.path, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	startAll(reverted...)
	return reverted, third
}

func TestPeerWithAnotherHistoryExitsWithoutServing(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ newTopics, lostTransfers int }{
		"the others are behind it":                   {},
		"the others have gone on":                    {newTopics: 40},
		"the others have gone on in an earlier term": {newTopics: 40, lostTransfers: 2},
	} {
		runInBubble(t, name, func(t *testing.T, nw *memnet.Network) {
			reverted, third := revertMajority(t, nw, 20, test.lostTransfers)
			reverted[0].createTopics("new", test.newTopics)
			fatal := third.expectFatal()
			third.start()
			// If both histories happen to use the same terms, Raft sees no conflict, and only the hashes differ.
			err := testutil.Receive(t, fatal, "the peer to exit")
			if !errors.Is(err, cluster.ErrAhead) && !errors.Is(err, cluster.ErrDiverged) {
				t.Errorf("the peer exits with %v", err)
			}
			if err := third.Ready(); !errors.Is(err, cluster.ErrNotReady) {
				t.Errorf("Ready() = %v", err)
			}
			third.stop()
			reverted[0].createTopics("after", 1) // The others still serve.

			// The advice promises that a recovery keeps what only this peer has.
			stopAll(reverted...)
			if _, err := offline.Recover(third.path); err != nil {
				t.Fatal(err)
			}
			startAll(third)
			topics, _ := third.topics()
			topics = slices.DeleteFunc(topics, func(s string) bool { return !strings.HasPrefix(s, "lost") })
			if len(topics) != 20 {
				t.Errorf("the recovery has kept %v", topics)
			}
		})
	}
}

// A peer is behind or level with the others in these situations, which come closest to those of the previous test.
func TestPeerWithTheSameHistoryServes(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		peers := startFixedCluster(t, nw, 3)
		for round, missed := range []int{0, 40} { // The second is more than the recent hashes cover.
			peers[2].createTopics(fmt.Sprint("before", round), 3)
			peers[2].waitSnapshot()
			stopAll(peers...)
			startAll(peers[:2]...)
			peers[0].createTopics(fmt.Sprint("missed", round), missed)
			startAll(peers[2])
		}
	})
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
