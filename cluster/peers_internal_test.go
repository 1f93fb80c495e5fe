package cluster

import (
	"errors"
	"testing"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/registry"
)

// The last entry in a status may not have reached the disk before a crash.
func TestRestartedPeerIsAnOldCopyOnlyIfItLacksCommittedEntries(t *testing.T) {
	t.Parallel()
	n := newIdleNode(t, 3, 0)
	n.setStatuses(peerStatuses{peerB: {LastLogTerm: 2, LastLogIndex: 9, CommitIndex: 8}})
	n.peers.statuses(testContext(t), []registry.NodeID{peerB})
	for index, want := range map[uint64]error{7: transport.ErrOldCopy, 8: nil} {
		restarted := transport.New(transport.Config{
			Node: peerB, Epoch: 2, Began: transport.Progress{Term: 2, Index: index}, ClusterID: n.ClusterID,
			Logger: n.log, Resolve: func(registry.NodeID) (string, bool) { return n.PeerAddr(), true },
		})
		err := restarted.Call(testContext(t), n.ID(), &peerpb.ConfirmRequest{}, &peerpb.ConfirmResponse{})
		if !errors.Is(err, want) {
			t.Errorf("a peer whose log ends at %d got %v, want %v", index, err, want)
		}
		must(t, restarted.Close())
	}
}
