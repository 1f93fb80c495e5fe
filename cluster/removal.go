package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/cluster/membership"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/datadir"
)

const (
	removalCheckInterval = time.Second
	// removalCheckDelay is how long a peer must have had no leader before it suspects a removal.
	removalCheckDelay = 2 * time.Second
)

// removalWatch stops this peer once it has been removed from the cluster, turns out to run on an outdated copy of its
// data, or finds too many old voters. Raft does not reliably report a removal: the peer may never receive the entry, or
// may receive one that is never committed.
type removalWatch struct {
	self    *identity
	dir     *datadir.Dir
	onFatal func(error)
	raft    *replica
	gossip  *membership.Gossip
	peers   *peerClient
	leader  *leaderWatch
}

func (w *removalWatch) run(ctx context.Context) {
	periodic.Run(ctx, removalCheckInterval, func(ctx context.Context) {
		if w.leader.absentFor() < removalCheckDelay {
			return
		}
		if err := w.check(ctx); err != nil {
			w.onFatal(err)
		}
	})
}

// check queries every peer that may be a member, and returns the reason why this peer must stop, or nil.
func (w *removalWatch) check(ctx context.Context) error {
	voters, ids := without(w.raft.voters(), w.self.id), w.raft.members()
	for _, m := range w.gossip.Alive() {
		if m.ClusterID == w.self.ClusterID() && !slices.Contains(ids, m.ID) {
			ids = append(ids, m.ID)
		}
	}
	ids = without(ids, w.self.id)
	statuses, errs := w.peers.query(ctx, ids, brief, func(statuses peerStatuses, errs peerErrors) bool {
		return w.judge(ids, voters, statuses, errs) != nil
	})
	return cmp.Or(w.judge(ids, voters, statuses, errs), checkOldVoters(w.raft.voters(), errs))
}

// judge interprets the responses. The removal is final if one of ids knows that it
// is committed, or if a majority of the remaining voters has it in its log.
func (w *removalWatch) judge(ids, voters []registry.NodeID, statuses peerStatuses, errs peerErrors) error {
	if err := checkOldCopy(w.dir, errs); err != nil {
		return err
	}
	for _, id := range ids {
		if transport.RefusedFor(errs[id], transport.ErrRemovalCommitted) || statuses[id].GetRemovalCommitted() {
			return fmt.Errorf("%w (confirmed by %s)", ErrRemoved, id.Name())
		}
	}
	witnesses := slices.DeleteFunc(slices.Clone(voters), func(id registry.NodeID) bool {
		return !transport.RefusedFor(errs[id], transport.ErrRemoved) && !statuses[id].GetRemoved()
	})
	if len(witnesses) >= quorumOf(len(voters)) {
		return fmt.Errorf("%w (confirmed by %s)", ErrRemoved, membership.Names(witnesses))
	}
	return nil
}

// checkOldCopy returns ErrOldCopy if another peer has rejected this one because it has seen it
// with a longer log before.
func checkOldCopy(dir *datadir.Dir, errs peerErrors) error {
	for _, err := range errs {
		if transport.RefusedFor(err, transport.ErrOldCopy) {
			return fmt.Errorf("%s: %w: %w", dir.Path("raft", "raft.db"), ErrOldCopy, err)
		}
	}
	return nil
}
