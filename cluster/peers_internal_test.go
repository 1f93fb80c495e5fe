package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/registry"
)

// The last entry in a status may not have reached the disk before a crash.
func TestRestartedPeerIsAnOldCopyOnlyIfItLacksCommittedEntries(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleNode(t, 3, 0)
		n.setStatuses(peerStatuses{peerB: {LastLogTerm: 2, LastLogIndex: 9, CommitIndex: 8}})
		n.peers.statuses(testContext(t), []registry.NodeID{peerB})
		must(t, n.stubs[peerB].Disconnect())
		for index, want := range map[uint64]error{7: transport.ErrOldCopy, 8: nil} {
			restarted := transport.New(transport.Config{
				Node: peerB, Epoch: 2, ClusterID: n.ClusterID, Stack: n.nw.Host("b"), Logger: n.log,
				Began:   func() transport.Progress { return transport.Progress{Term: 2, Index: index} },
				Resolve: func(registry.NodeID) (string, bool) { return n.PeerAddr(), true },
			})
			err := restarted.Call(testContext(t), n.ID(), &peerpb.ConfirmRequest{}, &peerpb.ConfirmResponse{})
			if !errors.Is(err, want) {
				t.Errorf("a peer whose log ends at %d got %v, want %v", index, err, want)
			}
			must(t, restarted.Close())
		}
	})
}

// Gossip recovers later than the peer port, so the time of an outage must not count.
func TestTimeWithoutGossipCountsOnlyWhileThePeerKeepsResponding(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleNode(t, 3, 0) // Its gossip sees only itself.
		p := &peerClient{gossip: n.gossip}
		respondFor := func(d time.Duration) {
			p.recordContact(peerB)
			for range d / time.Second {
				time.Sleep(time.Second)
				p.recordContact(peerB)
				p.recordContact(n.ID())
			}
		}
		expect := func(when string, want time.Duration) {
			t.Helper()
			got := p.contacts.list(peerC, map[registry.NodeID]bool{n.ID(): true, peerB: true})
			if seen, lost := got[0], got[1]; seen.NoGossipMS != 0 || lost.NoGossipMS != want.Milliseconds() {
				t.Errorf("%s: %+v, want only %s without gossip, for %v", when, got, peerB, want)
			}
		}
		respondFor(2 * time.Minute)
		expect("while it responds", 2*time.Minute)
		time.Sleep(time.Minute)
		expect("during an outage", 0)
		respondFor(5 * time.Second)
		expect("after the outage", 5*time.Second)
		time.Sleep(time.Second)
		p.contacts.record(peerB, true)
		expect("once gossip sees it", 0)
	})
}
