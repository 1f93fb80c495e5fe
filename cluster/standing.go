package cluster

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/membership"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/datadir"
)

const (
	surveyInterval = time.Second
	// surveyDelay is how long a peer must have had no leader before it suspects that it does not belong to the cluster.
	surveyDelay = 2 * time.Second
	// waitingDelay is how long a peer must have had no leader before it reports the voter that it waits for.
	waitingDelay = 10 * time.Second
)

// standingWatch finds out why this peer has no leader, and stops it if it cannot get one as it is.
type standingWatch struct {
	self    *identity
	log     *slog.Logger
	dir     *datadir.Dir
	onFatal func(error)
	raft    *replica
	gossip  *membership.Gossip
	book    *membership.AddressBook
	peers   *peerClient
	leader  *leaderWatch
	guard   *lineageGuard
	reader  *reader

	// obstacle is nil unless the latest survey has found a reason to stay out of elections.
	obstacle atomic.Pointer[api.HistoryProblem]
}

func (w *standingWatch) run(ctx context.Context) {
	periodic.Run(ctx, surveyInterval, func(ctx context.Context) {
		if w.leader.absentFor() < surveyDelay {
			w.obstacle.Store(nil)
		} else if err := w.check(ctx); err != nil {
			w.onFatal(err)
		}
	})
}

// possibleMembers returns the other members, and the peers of this cluster that its configuration does not have.
func (w *standingWatch) possibleMembers() []registry.NodeID {
	ids := w.raft.members()
	for _, m := range w.gossip.Alive() {
		if m.ClusterID == w.self.ClusterID() && !slices.Contains(ids, m.ID) {
			ids = append(ids, m.ID)
		}
	}
	return without(ids, w.self.id)
}

// check queries every peer that may be a member, and returns the reason why this peer must stop, or nil.
func (w *standingWatch) check(ctx context.Context) error {
	voters := w.raft.voters()
	ids, otherVoters := w.possibleMembers(), without(voters, w.self.id)
	checkFinal := func(s survey) error {
		if w.reader.availability.Ready() == nil {
			return s.checkRemoved(ids, otherVoters)
		}
		return cmp.Or(s.checkCopy(w.dir), s.checkRemoved(ids, otherVoters))
	}
	s := survey{epochs: w.book.Epochs()}
	s.statuses, s.errs = w.peers.query(ctx, ids, brief, func(statuses peerStatuses, errs peerErrors) bool {
		return checkFinal(survey{statuses: statuses, errs: errs}) != nil
	})
	err := cmp.Or(checkFinal(s), s.checkDisplaced(voters), s.checkFork(w.guard, voters), checkOldVoters(voters, s.errs))
	if err != nil {
		return err
	}
	s.statuses[w.self.id] = w.peers.local(brief)
	s.sinceQuorum = ageOf(w.raft.entries.Found().Commit.QuorumAt)
	if at := w.reader.lastBarrier.load(); !at.IsZero() {
		s.sinceQuorum = time.Since(at)
	}
	obstacle := w.findObstacle(s, voters)
	before := w.obstacle.Swap(obstacle)
	isNew := obstacle != nil && (before == nil || *before != *obstacle)
	if isNew {
		w.log.Error("this peer takes no part in elections: run 'lookupctl check'",
			"reason", obstacle.Kind, "peer", obstacle.With)
	}
	return nil
}

// findObstacle returns why this peer stays out of elections, or nil.
func (w *standingWatch) findObstacle(s survey, voters []registry.NodeID) *api.HistoryProblem {
	// A running peer does not exit for a recovery, because it may only be cut off from a cluster that is in use.
	if id := s.supersededBy(w.self.id, voters, w.raft.members()); id != "" {
		return &api.HistoryProblem{Kind: api.HistorySuperseded, With: id.Name()}
	}
	// Any peer can lag. But a majority lacks a committed entry only if some of it has gone back.
	id, committed := w.guard.awaited(w.raft.LastIndex())
	if id != "" && w.leader.absentFor() >= waitingDelay && s.majorityLacks(committed, voters) {
		return &api.HistoryProblem{Kind: api.HistoryWaiting, With: id.Name()}
	}
	return nil
}

// checkElection fails for a request of an election while a recovery has replaced this peer's cluster.
func (w *standingWatch) checkElection(request any) error {
	switch request.(type) {
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest:
		if obstacle := w.obstacle.Load(); obstacle != nil && obstacle.Kind == api.HistorySuperseded {
			return ErrSuperseded
		}
	}
	return nil
}

// problems lists what this peer knows about other histories, and about other processes with one ID.
func (w *standingWatch) problems() (all []api.HistoryProblem) {
	if obstacle := w.obstacle.Load(); obstacle != nil && !w.leader.HasLeader() {
		all = append(all, *obstacle)
	}
	alive := w.gossip.Alive()
	for _, id := range w.possibleMembers() {
		isSuccessor := func(m membership.Member) bool { return m.ID.Name() == id.Name() && m.ID != id }
		var kind api.HistoryKind
		switch _, isDisplaced := w.peers.displacedAt.Load(id); {
		case slices.ContainsFunc(alive, isSuccessor): // The peer has been reset, and the advice would hit the new one.
			continue
		case w.guard.checkFork(id) != nil:
			kind = api.HistoryFork
		case isDisplaced:
			kind = api.HistoryDisplaced
		case w.peers.net.RefusedOldData(id) && w.peers.contacts.isAbsent(id) && w.raft.isMember(id):
			kind = api.HistoryOldCopy
		default:
			continue
		}
		all = append(all, api.HistoryProblem{Kind: kind, With: id.Name()})
	}
	for _, address := range w.gossip.Twins() {
		all = append(all, api.HistoryProblem{Kind: api.HistoryCopy, With: address})
	}
	return all
}
