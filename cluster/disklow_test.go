package cluster_test

import (
	"errors"
	"testing"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// TestDiskLow: only what takes space for good is refused. Deletions make room, and
// sessions show who is alive.
func TestDiskLow(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		low := false
		p := startPeer(t, nw, "a", func(c *cluster.Config) { c.DiskLow = func() bool { return low } })
		p.waitReady()
		p.propose(registry.CreateChannel{Topic: "t", Channel: "c"}, registry.CreateTopic{Topic: "old"})
		low = true
		for _, c := range []registry.Command{
			registry.CreateTopic{Topic: "new"}, registry.CreateChannel{Topic: "t", Channel: "new"},
		} {
			_, _, err := p.Propose(t.Context(), registry.DeleteTopic{Topic: "t"}, c)
			if !errors.Is(err, store.ErrDiskLow) {
				t.Errorf("%+v: %v", c, err)
			}
		}
		session := registry.SessionID{Node: p.ID(), Epoch: p.Epoch(), Seq: 1}
		nsqd := registry.ProducerInfo{BroadcastAddress: "nsqd", TCPPort: 4150}
		results, _ := p.propose(
			registry.OpenSession{Session: session, Producer: nsqd},
			registry.Register{Session: session, Producer: nsqd.ID(), Topic: "t", Channel: "c"},
			registry.SuspendSession{Session: session, Producer: nsqd.ID()},
			registry.ResumeSession{Session: session, Producer: nsqd.ID()},
			registry.CreateChannel{Topic: "t", Channel: "c"}, // which is there
			registry.DeleteChannel{Topic: "t", Channel: "c"},
			registry.DeleteTopic{Topic: "old"},
		)
		for i, r := range results {
			if r.Err() != nil || r != registry.ResultChanged && i != 4 {
				t.Errorf("command %d: result %v", i, r)
			}
		}
	})
}

func TestPeerWithAFullDiskIsSidelinedOnlyWhileAnotherServes(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		peers := startCluster(t, nw, 3)
		if peers[0].IsSidelined(t.Context()) {
			t.Error("a healthy peer is sidelined")
		}
		peers[0].FillDisk()
		testutil.Eventually(t, func() error {
			if !peers[0].IsSidelined(t.Context()) {
				return errors.New("a peer with a full disk is not sidelined")
			}
			return nil
		})
		if !peers[0].Local().DiskFull || peers[1].Local().DiskFull {
			t.Error("the peers do not report which disk is full")
		}
		peers[1].FillDisk()
		peers[2].FillDisk()
		if peers[0].IsSidelined(t.Context()) {
			t.Error("a peer is sidelined although clients have only fallback responses")
		}
	})
}
