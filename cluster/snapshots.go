package cluster

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/store"
)

const (
	snapshotCheckInterval = 5 * time.Second
	// A restart replays the commands since the last snapshot, at about 10 µs each. A snapshot is due
	// after maxUnsaved commands. In a large registry, where a snapshot costs more, it is due after
	// one command per registrationsPerUnsaved registrations.
	maxUnsaved              = 100_000
	registrationsPerUnsaved = 8
	// maxUnsavedWhenIdle is lower because a snapshot of an idle cluster delays no writes.
	maxUnsavedWhenIdle = 10_000
	// snapshotBackoff is long because even a failed attempt scans the whole registry.
	snapshotBackoff = time.Minute
	// outageCheckInterval is short because an operator may restart the peer at any moment.
	outageCheckInterval = time.Second
)

// snapshotter takes the snapshots that Raft's own threshold, a number of entries, would miss:
//
//   - when the log holds many commands, since one entry can contain thousands;
//   - when the cluster format has been raised, so that an older release refuses to start;
//   - when a follower ignores the latest snapshot because it has newer data;
//   - when the latest snapshot has been deleted;
//   - when the quorum is lost.
type snapshotter struct {
	cfg      SnapshotConfig
	log      *slog.Logger
	timeouts *timeouts

	savedFormat int // The cluster format of the latest snapshot.
	requested   atomic.Bool
}

// request makes the next check take a snapshot.
func (s *snapshotter) request() { s.requested.Store(true) }

// RequestSnapshot makes this peer take a snapshot within a few seconds.
func (n *Node) RequestSnapshot() { n.snapshots.request() }

func (s *snapshotter) run(ctx context.Context, r *replica, state *fsm.FSM) {
	previous := 0
	periodic.Run(ctx, cmp.Or(s.cfg.Interval, snapshotCheckInterval), func(ctx context.Context) {
		defer func() { previous = state.Unsaved() }()
		unsaved, limit := state.Unsaved(), maxUnsaved
		err := state.View(func(v *store.View) error {
			limit = max(limit, v.Counts().Registrations/registrationsPerUnsaved)
			return nil
		})
		due := err == nil && unsaved >= limit || unsaved == previous && unsaved >= maxUnsavedWhenIdle
		format, _ := state.Format()
		if !s.requested.Swap(false) && !due && format <= max(s.savedFormat, 1) {
			return
		}
		if s.take(ctx, r) {
			s.savedFormat = format
		}
	})
}

// saveDuringOutages takes a snapshot when this peer has lost its quorum. If it restarts before the
// quorum returns, Raft applies none of its log entries, so its fallback responses rest on
// the snapshot alone. A channel that they lack would miss the messages of new nsqds.
func (s *snapshotter) saveDuringOutages(ctx context.Context, r *replica, state *fsm.FSM, a *availability) {
	periodic.Run(ctx, outageCheckInterval, func(ctx context.Context) {
		_, leader := r.LeaderWithID()
		if leader == "" && a.reads.age() >= s.timeouts.failFast && a.diskFull.err() == nil && state.Unsaved() > 0 {
			s.take(ctx, r)
		}
	})
}

// take takes a snapshot and reports whether it succeeded. After a failure, it waits for the backoff.
func (s *snapshotter) take(ctx context.Context, r *replica) bool {
	err := awaitFuture(ctx, r.Snapshot())
	if err != nil && !errors.Is(err, errFuturePending) && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		s.log.Warn("snapshot failed, trying again: until one succeeds, the Raft log grows and restarts take longer",
			"err", err)
		periodic.Sleep(ctx, snapshotBackoff)
	}
	return err == nil
}
