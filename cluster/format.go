package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/registry"
)

// formatCheckInterval is short because a new or upgraded cluster does not serve until its format has risen.
const formatCheckInterval = 250 * time.Millisecond

// formatUpgrader brings a new or upgraded cluster to a format in which this release works.
type formatUpgrader struct {
	log        *slog.Logger
	onFatal    func(error)
	timeouts   *timeouts
	raft       *replica
	fsm        *fsm.FSM
	peers      *peerClient
	reader     *reader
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

// raise runs on the leader. It returns once the cluster has the newest format of this release.
func (u *formatUpgrader) raise(ctx context.Context) {
	for ; ctx.Err() == nil; periodic.Sleep(ctx, formatCheckInterval) {
		if format, _ := u.fsm.Format(); format >= fsm.NewestFormat {
			return
		}
		if err := u.tryRaise(ctx); err != nil {
			u.log.Debug("cluster format not raised", "err", err)
		}
	}
}

// tryRaise raises the format as far as the members support. One that does not respond may run an older release, so it
// prevents a rise above fsm.OldestFormat. Up to that format a quorum is enough, or one dead member would block all
// writes.
func (u *formatUpgrader) tryRaise(ctx context.Context) error {
	unlock, err := u.configurer.lock(ctx) // An older peer must not join between the query and the commit.
	if err != nil {
		return err
	}
	defer unlock()
	members := u.raft.members()
	started := u.startedPeers(ctx, members)
	if !isQuorum(u.raft.voters(), slices.Collect(maps.Keys(started))...) {
		return nil
	}
	oldest := u.peers.local(brief)
	for _, id := range members {
		if status := started[id]; status != nil && status.Format < oldest.Format {
			oldest = status
		}
	}
	raise := registry.RaiseFormat{Format: int(oldest.Format), Release: oldest.Version}
	if len(started) < len(members) {
		raise.Format = min(raise.Format, fsm.OldestFormat)
	}
	if format, _ := u.fsm.Format(); raise.Format <= format || raise.Format < fsm.OldestFormat {
		return nil
	}
	if err := u.proposer.appendIdempotent(ctx, raise); err != nil {
		return err
	}
	u.log.Info("raised the cluster format; only peers that support it can join", "format", raise.Format)
	u.configurer.recordMembersLocked(ctx, "")
	return nil
}

// refuseOldMembers runs on every peer, and stops it if a running member keeps the cluster below fsm.OldestFormat.
func (u *formatUpgrader) refuseOldMembers(ctx context.Context) {
	for ; ctx.Err() == nil && !hasSupportedFormat(u.fsm); periodic.Sleep(ctx, formatCheckInterval) {
		if err := u.checkMembers(ctx); err != nil {
			u.onFatal(err)
			return
		}
	}
}

// checkMembers returns ErrOldMember if it is certain that a running member keeps the format from rising.
func (u *formatUpgrader) checkMembers(ctx context.Context) error {
	for id, status := range u.startedPeers(ctx, u.raft.members()) {
		if status.Format < fsm.OldestFormat && u.isClusterFormatOld(ctx) {
			return fmt.Errorf("%w: %s has %s", ErrOldMember, id.Name(), status.Version)
		}
	}
	return nil
}

// isClusterFormatOld reports whether a leader confirms that the format is below fsm.OldestFormat. The local state is no
// evidence, because it may lack a rise that happened while the old member was down. That member then exits by itself.
func (u *formatUpgrader) isClusterFormatOld(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, u.timeouts.barrier)
	defer cancel()
	index, err := u.reader.index.get(ctx)
	return err == nil && u.fsm.WaitApplied(ctx, index) == nil && !hasSupportedFormat(u.fsm)
}

// startedPeers returns the statuses of the peers that report their newest format, which a starting peer does not.
func (u *formatUpgrader) startedPeers(ctx context.Context, ids []registry.NodeID) peerStatuses {
	statuses := u.peers.statuses(ctx, ids)
	maps.DeleteFunc(statuses, func(_ registry.NodeID, status *peerpb.StatusResponse) bool { return status.Format == 0 })
	return statuses
}
