package registry

import "slices"

// Members describes a cluster at one moment.
type Members struct {
	ClusterID string
	Leader    NodeID
	Peers     []NodeID // Peers is sorted, and includes the non-voters.
}

// Equal reports whether m and other are the same.
func (m Members) Equal(other Members) bool {
	return m.ClusterID == other.ClusterID && m.Leader == other.Leader && slices.Equal(m.Peers, other.Peers)
}

// RecordMembers is proposed by the leader, and adds to the history what has changed since the previous one. It is
// refused unless it is applied in Term. It needs cluster format 6.
type RecordMembers struct {
	Members
	Term uint64
}

// Owner returns the leader.
func (c RecordMembers) Owner() NodeID { return c.Leader }

// RecordEvent adds a completed LeadershipTransferred or SnapshotRestored to the history. It needs cluster format 6.
type RecordEvent struct {
	Kind   EventKind
	Member NodeID // Member is the new leader after a transfer.
}

// Owner returns "", because any peer may propose the command.
func (RecordEvent) Owner() NodeID { return "" }
