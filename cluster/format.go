package cluster

import (
	"context"
	"errors"
	"fmt"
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

// lead runs on the leader. It returns once the cluster has the newest format of this release.
func (u *formatUpgrader) lead(ctx context.Context) {
	for ; ctx.Err() == nil; periodic.Sleep(ctx, formatCheckInterval) {
		if format, _ := u.fsm.Format(); format >= fsm.NewestFormat {
			return
		}
		if err := u.raiseWithAllMembers(ctx); err != nil {
			u.log.Debug("cluster format not raised", "err", err)
		}
	}
}

// raiseWithAllMembers raises the format as far as all members support. One that does not respond prevents that, because
// it may be running an older release.
func (u *formatUpgrader) raiseWithAllMembers(ctx context.Context) error {
	unlock, err := u.configurer.lock(ctx) // An older peer must not join between the query and the commit.
	if err != nil {
		return err
	}
	defer unlock()
	members := u.raft.members()
	statuses, oldest := u.peers.statuses(ctx, members), u.peers.local(brief)
	for _, id := range members {
		if statuses[id].GetFormat() < oldest.GetFormat() {
			oldest = statuses[id]
		}
	}
	raise := registry.RaiseFormat{Format: int(oldest.GetFormat()), Release: oldest.GetVersion()}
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

// run runs on every peer until the cluster has reached fsm.OldestFormat, or this peer must stop.
func (u *formatUpgrader) run(ctx context.Context) {
	for ; ctx.Err() == nil && !hasSupportedFormat(u.fsm); periodic.Sleep(ctx, formatCheckInterval) {
		if err := u.checkMembers(ctx); errors.Is(err, ErrOldMember) {
			u.onFatal(err)
			return
		} else if err != nil {
			u.log.Debug("cluster format not raised", "err", err)
		}
	}
}

// checkMembers deals with the members that keep the leader from raising the format. If one runs an old release, it
// returns ErrOldMember. If some do not respond, it raises the format without them, since this peer cannot serve until
// then. That is every peer's task, because a leader of 0.4.0 to 0.5.4 would wait for ever.
func (u *formatUpgrader) checkMembers(ctx context.Context) error {
	members := u.raft.members()
	var supporters []registry.NodeID
	for id, status := range u.peers.statuses(ctx, members) {
		switch {
		case status.Format == 0: // A starting peer reports no format.
		case status.Format >= fsm.OldestFormat:
			supporters = append(supporters, id)
		case u.isClusterFormatOld(ctx):
			return fmt.Errorf("%w: %s has %s", ErrOldMember, id.Name(), status.Version)
		default:
			return nil
		}
	}
	if len(supporters) == len(members) || !isQuorum(u.raft.voters(), supporters...) || !u.isClusterFormatOld(ctx) {
		return nil
	}
	raise := registry.RaiseFormat{Format: fsm.OldestFormat, Release: u.peers.local(brief).Version}
	if err := u.proposer.commitFirst(ctx, raise); err != nil {
		return err
	}
	u.log.Info("raised the cluster format without the members that are down; they need 0.4.0 or later to return",
		"format", raise.Format)
	return nil
}

// isClusterFormatOld reports whether a leader confirms that the format is below fsm.OldestFormat. The local state is no
// evidence, because it may lack a rise that happened while an old member was down. That member then exits by itself.
func (u *formatUpgrader) isClusterFormatOld(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, u.timeouts.barrier)
	defer cancel()
	index, err := u.reader.index.get(ctx)
	return err == nil && u.fsm.WaitApplied(ctx, index) == nil && !hasSupportedFormat(u.fsm)
}
