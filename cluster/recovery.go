package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/datadir"
)

// This file decides whether a recovery has replaced this peer's cluster. Only a recovery gives a peer another cluster
// under the same ID, and whoever runs one has declared the other peers lost. If they were not lost, it was a mistake,
// and to give way could take the quorum from the cluster that clients use.

// rebootTime is how long a cluster that is in use may lack a leader because its peers restart.
const rebootTime = 5 * time.Minute

// supersededBy returns one of members whose recovery has replaced this peer's cluster, or "". The only voter of a
// cluster never gives way, because no other peer could show that it is still in use.
func (s survey) supersededBy(self registry.NodeID, voters, members []registry.NodeID) registry.NodeID {
	if slices.Equal(voters, []registry.NodeID{self}) {
		return ""
	}
	for _, id := range members {
		recovery, isForeign := transport.RecoveryIn(s.errs[id])
		if isForeign && s.epochs[id] > 0 && !s.outlives(recovery) {
			return id
		}
	}
	return ""
}

// outlives reports whether this peer's cluster has shown a recovery to be a mistake. Each duration was measured on one
// host, so the clocks need not agree.
func (s survey) outlives(recovery transport.Recovery) bool {
	for _, status := range s.statuses {
		sinceLeader := time.Duration(status.LastContactMs) * time.Millisecond
		hadLeaderLately := sinceLeader >= 0 && sinceLeader < rebootTime
		wasBeforeRecovery := recovery.Age != 0 && sinceLeader >= recovery.Age
		if hadLeaderLately && !wasBeforeRecovery {
			return true
		}
	}
	// The cluster has gone on after the recovery, and the recovered peer has stayed down until all have booted.
	hasJustBooted := recovery.FirstRun > 0 && recovery.FirstRun < rebootTime
	return hasJustBooted && recovery.FirstRun < s.sinceQuorum && s.sinceQuorum < recovery.Age
}

// checkSuperseded returns ErrSuperseded if the cluster was recovered from another member.
func (s survey) checkSuperseded(self registry.NodeID, voters, members []registry.NodeID) error {
	if id := s.supersededBy(self, voters, members); id != "" {
		return fmt.Errorf("%w: %s now belongs to a new cluster", ErrSuperseded, id.Name())
	}
	return nil
}

// ageOf returns how long ago a stored time was, or 0 if that is unknown. A time in the future is from a wrong clock.
func ageOf(unixMilli int64) time.Duration {
	if age := time.Since(time.UnixMilli(unixMilli)); unixMilli > 0 && age >= 0 {
		return max(age, time.Millisecond)
	}
	return 0
}

// describeRecovery returns a function that says when this peer was recovered.
func (n *Node) describeRecovery(stored datadir.Recovery) func() transport.Recovery {
	started := time.Now()
	return func() transport.Recovery {
		recovery := transport.Recovery{Age: ageOf(stored.At)}
		if recovery.Age > 0 && stored.Epoch == n.previousEpoch {
			recovery.FirstRun = max(time.Since(started), time.Millisecond)
		}
		return recovery
	}
}

// outliveRecoveries stores the evidence that the cluster goes on without a member, so that it outlasts a restart of all
// peers. While that member is absent, this is the time of the latest quorum. Once there has been a quorum although it
// was seen in another cluster, its epoch is forgotten.
func (n *Node) outliveRecoveries(ctx context.Context) {
	isAbsent := func(id registry.NodeID) bool { return id != n.ID() && n.peers.contacts.isAbsent(id) }
	seenAt := map[registry.NodeID]time.Time{}
	periodic.Run(ctx, time.Second, func(context.Context) {
		quorumAt := n.lastBarrier.load()
		if !quorumAt.IsZero() && slices.ContainsFunc(n.raft.members(), isAbsent) {
			n.raftLog.NoteQuorum(quorumAt)
		}
		for _, foreign := range n.gossip.Foreign() {
			if _, seen := seenAt[foreign.ID]; !seen && n.raft.isMember(foreign.ID) {
				seenAt[foreign.ID] = time.Now()
			}
		}
		for id, at := range seenAt {
			if quorumAt.After(at) {
				n.book.ForgetEpoch(id)
				delete(seenAt, id)
			}
		}
	})
}
