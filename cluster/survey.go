package cluster

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/cluster/membership"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/datadir"
)

// survey has the responses of the other peers to one that has no leader. Its checks return why that peer must stop.
type survey struct {
	statuses peerStatuses
	errs     peerErrors
	epochs   map[registry.NodeID]uint64 // epochs has the latest start of each peer that this one remembers, or 0.
	// sinceQuorum is the age of CommitMark.QuorumAt, or of a later quorum. It is 0 if that is unknown.
	sinceQuorum time.Duration
}

// greet surveys the peers that this one has met in earlier runs, before its Raft can influence them.
func (n *Node) greet() survey {
	s := survey{epochs: n.book.Epochs()}
	known := without(slices.Collect(maps.Keys(s.epochs)), n.ID())
	s.statuses, s.errs = n.peers.query(n.ctx, known, brief, everybody)
	if s.supersededBy(n.ID(), nil, known) != "" {
		// A slow peer may yet show that the cluster is in use, so it gets more time before this one gives up.
		calls := newFanOut(n.ctx, known, max(callTimeout, n.timeouts.status), n.peers.status(brief))
		defer calls.close()
		calls.round(everybody, 0)
		s.statuses, s.errs = calls.statuses, calls.errs
	}
	s.sinceQuorum = ageOf(n.raftLog.Found().Commit.QuorumAt)
	return s
}

// refusedFor returns the peers that have refused this one for a reason, sorted by ID.
func (s survey) refusedFor(reason error) (ids []registry.NodeID) {
	for id, err := range s.errs {
		if transport.RefusedFor(err, reason) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// checkCopy fails if another peer knows a running process with this one's ID, or has seen this one with later data. It
// is only for a peer that has not served yet. After that, the cluster has chosen this process.
func (s survey) checkCopy(dir *datadir.Dir) error {
	if ids := s.refusedFor(transport.ErrDuplicateID); len(ids) > 0 {
		return fmt.Errorf("%w (found by %s)", ErrCopy, membership.Names(ids))
	}
	if ids := s.refusedFor(transport.ErrOldCopy); len(ids) > 0 {
		return fmt.Errorf("%s: %w (found by %s)", dir.Path("raft", "raft.db"), ErrOldCopy, membership.Names(ids))
	}
	return nil
}

// checkDisplaced fails if peers know a later start of this one, and that keeps it from its cluster: a voter serves
// without it, or the other voters are no quorum.
func (s survey) checkDisplaced(voters []registry.NodeID) error {
	ids, serving := s.refusedFor(transport.ErrOldEpoch), s.statuses.serving()
	serves := func(id registry.NodeID) bool { return serving[id] != nil }
	isShutOut := slices.ContainsFunc(voters, serves) || !isQuorum(voters, without(voters, ids...)...)
	if len(ids) > 0 && isShutOut {
		return fmt.Errorf("%w (found by %s)", ErrDisplaced, membership.Names(ids))
	}
	return nil
}

// checkFork fails if a majority of the voters goes on without this peer, and has another history.
func (s survey) checkFork(guard *lineageGuard, voters []registry.NodeID) error {
	var fork error
	var serving, reverted []registry.NodeID
	for _, id := range voters {
		if status := s.statuses[id]; status != nil && !status.Unavailable {
			serving = append(serving, id)
			if err := guard.checkFork(id); err != nil {
				fork, reverted = err, append(reverted, id)
			}
		}
		// Such a peer shows no status, and does not wait for this one.
		if errors.Is(s.errs[id], transport.ErrBeforeUpgrade) {
			reverted = append(reverted, id)
		}
	}
	switch {
	case fork != nil && isQuorum(voters, serving...):
		return fork
	case isQuorum(voters, reverted...):
		return fmt.Errorf("%w: %s have returned to older data", ErrAhead, membership.Names(reverted))
	}
	return nil
}

// checkRemoved fails if this peer's removal is final: one of ids knows that it is committed, or a majority of the other
// voters has it in its log. Raft does not reliably report a removal: the peer may never receive the entry, or may
// receive one that is never committed.
func (s survey) checkRemoved(ids, otherVoters []registry.NodeID) error {
	for _, id := range ids {
		if transport.RefusedFor(s.errs[id], transport.ErrRemovalCommitted) || s.statuses[id].GetRemovalCommitted() {
			return fmt.Errorf("%w (confirmed by %s)", ErrRemoved, id.Name())
		}
	}
	witnesses := slices.DeleteFunc(slices.Clone(otherVoters), func(id registry.NodeID) bool {
		return !transport.RefusedFor(s.errs[id], transport.ErrRemoved) && !s.statuses[id].GetRemoved()
	})
	if len(witnesses) >= quorumOf(len(otherVoters)) {
		return fmt.Errorf("%w (confirmed by %s)", ErrRemoved, membership.Names(witnesses))
	}
	return nil
}

// majorityLacks reports whether a majority of the voters has shown logs that end before an index.
func (s survey) majorityLacks(index uint64, voters []registry.NodeID) bool {
	return isQuorum(voters, slices.DeleteFunc(slices.Clone(voters), func(id registry.NodeID) bool {
		last := s.statuses[id].GetLastLogIndex()
		return last == 0 || last >= index
	})...)
}
