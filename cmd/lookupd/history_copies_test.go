package main

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
)

// In these tests a disk is copied. One process has the peer's ID, and it is the one in use.

func TestCloneExitsAndTheOriginalKeepsServing(t *testing.T) {
	for name, isLate := range map[string]bool{"at its start": false, "once its network is up": true} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(t *testing.T, c *testCluster) {
				time.Sleep(3 * time.Second)
				original, _ := c.leader()
				clone, term := c.copyTo("clone", original), original.status().Term
				if isLate {
					c.Cut(clone.Host)
					clone.start()
					time.Sleep(10 * time.Second)
					c.Heal()
					clone.wantExitUnready(cluster.ErrCopy)
				} else {
					clone.wantFailedStart(cluster.ErrCopy)
				}
				for range 30 {
					wantTopics(c.peers)
					time.Sleep(time.Second)
				}
				if s := original.status(); s.State != api.StateHealthy || s.Term != term {
					t.Errorf("after term %d, the status is %q in term %d", term, s.Sentence, s.Term)
				}
			})
		})
	}
}

// The leader cannot tell the clone from a moved peer, because it does not reach the original.
func TestCloneThatOnePeerAdmitsExitsToo(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, followers := c.leader()
		original := followers[0]
		time.Sleep(3 * time.Second)
		c.CutLinks(leader.Host, original.Host)
		c.copyTo("clone", original).wantFailedStart(cluster.ErrCopy)
		c.Heal()
		if err := original.awaitExit(); !errors.Is(err, cluster.ErrDisplaced) || exitFor(err).code != exitFailed {
			t.Fatalf("the original exits with %v, want a code after which it is restarted", err)
		}
		startAll(original)
		leader.awaitVoters(3)
	})
}

func TestDisplacedPeerThatStillServesIsNamed(t *testing.T) {
	runCluster(t, 3, func(_ *testing.T, c *testCluster) {
		leader, followers := c.leader()
		original, other := followers[0], followers[1]
		time.Sleep(3 * time.Second)
		c.CutLinks(other.Host, original.Host)
		c.copyTo("clone", original).wantFailedStart(cluster.ErrCopy)
		c.Heal()
		leader.awaitProblem(api.LevelCrit, other.name+" refuses "+original.name, "restart it")
		original.stop()
		startAll(original)
		leader.awaitVoters(3)
	})
}

func TestMovedPeerKeepsServingWhenItsOldHostReturns(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		_, followers := c.leader()
		old := followers[0]
		time.Sleep(3 * time.Second)
		c.Cut(old.Host)
		moved, watch := c.copyTo("moved", old), startStopwatch(t)
		moved.start()
		if took := time.Since(watch.started); took > 350*time.Millisecond {
			t.Errorf("the others have admitted the moved peer after %v", took)
		}
		awaitServing(moved)
		created := moved.createTopics("moved", 1)

		c.Heal()
		if err := old.awaitExit(); !errors.Is(err, cluster.ErrDisplaced) {
			t.Errorf("the old process exits with %v", err)
		}
		time.Sleep(3 * time.Second)
		old.wantFailedStart(cluster.ErrCopy)
		moved.stop()
		startAll(moved)
		wantTopics([]*testPeer{moved}, created)
	})
}

// No peer has seen the moved one since its own start, so only the stored epoch and address tell the two apart.
func TestOldHostDoesNotDisplaceAMovedPeerThatRestarts(t *testing.T) {
	runCluster(t, 3, func(_ *testing.T, c *testCluster) {
		others, old := c.peers[:2], c.peers[2]
		old.stop()
		moved := c.copyTo("moved", old)
		startAll(moved)
		time.Sleep(3 * time.Second)
		killAll(others[0], others[1], moved)
		startAll(others...)
		old.wantFailedStart(cluster.ErrOldCopy)
		startAll(moved)
	})
}

// Each copy is the only voter of its cluster, so clients may depend on any of them.
func TestCopiesOfASinglePeerAreNamed(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		original := c.peers[0]
		clone := c.copyTo("clone", original)
		startAll(clone)
		for p, other := range map[*testPeer]*testPeer{original: clone, clone: original} {
			p.awaitProblem(api.LevelCrit, "a copy of a runs at "+other.Addr(4163), "lookupctl reset")
		}
		clone.kill()
		time.Sleep(2 * time.Second)
		if s := original.status(); s.State != api.StateHealthy || strings.Contains(s.Sentence, "copy") {
			t.Errorf("once the copy has gone, the status is %q", s.Sentence)
		}
	})
}

func TestHostsFromTheImageOfANewPeerFormACluster(t *testing.T) {
	runCluster(t, 0, func(_ *testing.T, c *testCluster) {
		image := c.newPeer("image", "-join=a,b,c", "-bootstrap-expect=3")
		image.start()
		image.stop()
		for _, name := range []string{"a", "b", "c"} {
			c.peers = append(c.peers, c.copyTo(name, image))
		}
		startAll(c.peers...)
		c.peers[0].awaitVoters(3)
	})
}
