package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/lookupd/lookupd/registry"
)

// errLeaderNotChecked tells a leader why a starting peer rejects its request. The next request is checked again.
var errLeaderNotChecked = errors.New("the starting peer has a later term, and cannot tell yet whether its log is ahead")

// leaderGuard keeps a starting peer from taking over a majority that has returned to older copies of its disks. It
// stands in for the lineageGuard during an upgrade from 0.6.0.
//
// A leader steps down when a response shows a later term. The starting peer would then win the election with the
// entries that the majority has forgotten, and all other peers would exit to keep what they have applied since.
type leaderGuard struct {
	isNeeded     func() bool // See Node.upgradeCondition.
	onFatal      func(error)
	timeouts     *timeouts
	raft         *replica
	peers        *peerClient
	index        *readIndex
	availability *availability
}

// check returns nil if Raft may respond to a request from the leader of term. A leader that has lost its majority
// needs no response, because it steps down by itself.
func (g *leaderGuard) check(ctx context.Context, leader registry.NodeID, term uint64) error {
	if term >= g.raft.CurrentTerm() || g.availability.Ready() == nil || !g.isNeeded() {
		return nil
	}
	lastTerm, lastIndex := g.raft.lastEntry()
	if lastTerm < term {
		return nil
	}
	status := g.peers.statuses(ctx, []registry.NodeID{leader})[leader]
	if status.GetLastLogTerm() != term {
		return errLeaderNotChecked
	}
	if lastTerm == term && lastIndex <= status.LastLogIndex {
		return nil
	}
	// A leader has every entry of its own term, and an entry of a later term needs the votes of a majority. So unless
	// peers have lost data, a majority has left the leader's term.
	ctx, cancel := context.WithTimeout(ctx, g.timeouts.round)
	defer cancel()
	if g.index.confirm(ctx, term) != nil {
		return errLeaderNotChecked
	}
	err := fmt.Errorf("%w: its log ends at entry %d of term %d, but the leader's at entry %d of term %d",
		ErrAhead, lastIndex, lastTerm, status.LastLogIndex, term)
	g.onFatal(err)
	return err
}
