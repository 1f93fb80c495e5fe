package cluster

import (
	"context"
	"log/slog"
	"time"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/registry"
)

// formatCheckInterval is short because a new or upgraded cluster does not serve until its format has risen.
const formatCheckInterval = 250 * time.Millisecond

// formatUpgrader brings a new or upgraded cluster to a format in which this release works.
type formatUpgrader struct {
	log        *slog.Logger
	raft       *replica
	fsm        *fsm.FSM
	peers      *peerClient
	proposer   *proposer
	configurer *configurer
}

// hasSupportedFormat reports whether this release can serve from the state and propose commands for it.
func hasSupportedFormat(state *fsm.FSM) bool {
	format, _ := state.Format()
	return format >= fsm.OldestFormat
}

// awaitSupportedFormat blocks until hasSupportedFormat is true. It returns false if ctx is done first.
func awaitSupportedFormat(ctx context.Context, state *fsm.FSM) bool {
	for !hasSupportedFormat(state) {
		if !periodic.Sleep(ctx, retryBackoff) {
			return false
		}
	}
	return true
}

// lead runs on the leader. It returns once the cluster has the newest format of this release.
func (u *formatUpgrader) lead(ctx context.Context) {
	for ; ctx.Err() == nil; periodic.Sleep(ctx, formatCheckInterval) {
		if format, _ := u.fsm.Format(); format >= fsm.NewestFormat {
			return
		}
		if err := u.raise(ctx); err != nil {
			u.log.Debug("cluster format not raised", "err", err)
		}
	}
}

// raise raises the format as far as all members support. One that does not respond may be running an older release, and
// so prevents a rise above fsm.OldestFormat. A quorum is enough for that format, because no peer serves below it.
func (u *formatUpgrader) raise(ctx context.Context) error {
	unlock, err := u.configurer.lock(ctx) // An older peer must not join between the query and the commit.
	if err != nil {
		return err
	}
	defer unlock()
	members, oldest := u.raft.members(), u.peers.local(brief)
	var responded []registry.NodeID
	for id, status := range u.peers.statuses(ctx, members) {
		if status.Format == 0 { // A starting peer reports no format.
			continue
		}
		responded = append(responded, id)
		if status.Format < oldest.Format {
			oldest = status
		}
	}
	raise := registry.RaiseFormat{Format: int(oldest.Format), Release: oldest.Version}
	if len(responded) < len(members) {
		raise.Format = min(raise.Format, fsm.OldestFormat)
	}
	format, _ := u.fsm.Format()
	if raise.Format <= format || raise.Format < fsm.OldestFormat || !isQuorum(u.raft.voters(), responded...) {
		return nil
	}
	if err := u.proposer.appendIdempotent(ctx, raise); err != nil {
		return err
	}
	u.log.Info("raised the cluster format; only peers that support it can join", "format", raise.Format)
	u.configurer.recordMembersLocked(ctx, "")
	return nil
}
