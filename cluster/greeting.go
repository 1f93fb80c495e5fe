package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/cluster/membership"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/registry"
)

// rebootTime is how long a cluster that is in use may lack a leader because one of its peers restarts.
const rebootTime = 5 * time.Minute

// greeting has the responses of the known peers to a starting one, from before its Raft could influence them.
type greeting struct {
	statuses peerStatuses
	errs     peerErrors
	epochs   map[registry.NodeID]uint64 // epochs has the latest start of each peer that this one remembers, or 0.
}

// greet requests the status of the peers that this one has met in earlier runs.
func (n *Node) greet(epochs map[registry.NodeID]uint64) greeting {
	g, known := greeting{epochs: epochs}, without(slices.Collect(maps.Keys(epochs)), n.ID())
	g.statuses, g.errs = n.peers.query(n.ctx, known, brief, everybody)
	if g.supersededBy(known) == "" {
		return g
	}
	// A slow peer may yet show that the cluster is in use, so it gets more time before this one gives up.
	calls := newFanOut(n.ctx, known, max(callTimeout, n.timeouts.status), n.peers.status(brief))
	defer calls.close()
	calls.round(everybody, 0)
	g.statuses, g.errs = calls.statuses, calls.errs
	return g
}

// supersededBy returns one of ids whose recovery has replaced this peer's cluster, or "". Only a recovery gives a peer
// another cluster under the same ID, and whoever runs one has declared the other peers lost.
//
// They were not lost if a peer has had a leader lately, or if the cluster has outlived that recovery. It was a mistake
// then, and refusing to start could take the quorum from the cluster that clients use.
func (g greeting) supersededBy(ids []registry.NodeID) registry.NodeID {
	for _, status := range g.statuses {
		if age := status.LastContactMs; age >= 0 && age < rebootTime.Milliseconds() {
			return ""
		}
	}
	for _, id := range ids {
		if g.epochs[id] > 0 && transport.RefusedFor(g.errs[id], transport.ErrForeignCluster) {
			return id
		}
	}
	return ""
}

// checkSuperseded returns ErrSuperseded if the cluster was recovered from another member. The only voter of a cluster
// always starts, because no other peer could show that it is still in use.
func (g greeting) checkSuperseded(self registry.NodeID, voters, members []registry.NodeID) error {
	id := g.supersededBy(members)
	if id == "" || slices.Equal(voters, []registry.NodeID{self}) {
		return nil
	}
	return fmt.Errorf("%w: %s now belongs to a new cluster", ErrSuperseded, id.Name())
}

// outliveRecoveries records that the cluster has a quorum although a peer was recovered from it, by forgetting that
// peer's epoch. This evidence outlasts a restart of all peers.
func (n *Node) outliveRecoveries(ctx context.Context, book *membership.AddressBook) {
	periodic.Run(ctx, time.Second, func(context.Context) {
		for _, foreign := range n.gossip.Foreign() {
			if n.Serving() == nil {
				book.ForgetEpoch(foreign.ID)
			}
		}
	})
}
