package cluster

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/registry"
)

// errNotCompared means that another attempt is needed, because a peer has not responded or was at another index.
var errNotCompared = errors.New("the registry has not been compared yet")

// startCheck keeps a starting peer from serving until it has compared its registry with the cluster's. It stands in
// for the lineageGuard during an upgrade from 0.6.0.
//
// Raft assumes that no peer forgets a committed entry. If a majority has returned to older copies of its disks and has
// gone on from there, a peer that was down meanwhile skips the entries that its snapshot seems to cover. It then has a
// mix of two histories, and no read barrier shows that.
type startCheck struct {
	id           registry.NodeID
	isNeeded     func() bool // See Node.upgradeCondition.
	onFatal      func(error)
	raft         *replica
	fsm          *fsm.FSM
	peers        *peerClient
	availability *availability

	caughtUp chan uint64   // Receives the index of the first barrier. Its capacity is 1.
	passed   chan struct{} // Closed once the peer may serve.
}

// begin starts the comparison unless it has begun, and returns a channel that is closed once it has passed. The peer
// must have applied the entry at index, and a leader must have confirmed that index.
func (c *startCheck) begin(index uint64) <-chan struct{} {
	select {
	case c.caughtUp <- index:
	default:
	}
	return c.passed
}

// run waits for begin, and then compares until the peer may serve or must exit.
func (c *startCheck) run(ctx context.Context) {
	var index uint64
	select {
	case index = <-c.caughtUp:
	case <-ctx.Done():
		return
	}
	for backoff := barrierBackoff; ctx.Err() == nil; backoff = min(2*backoff, outageBackoff) {
		switch err := c.compare(ctx, index); {
		case err == nil:
			close(c.passed)
			return
		case errors.Is(err, ErrDiverged):
			c.onFatal(err)
			return
		case errors.Is(err, errDiffers):
			c.availability.starting.set(err, 0)
		}
		periodic.Sleep(ctx, backoff)
	}
}

// compare makes one attempt. A follower goes by its leader, and a leader by the other voters.
func (c *startCheck) compare(ctx context.Context, index uint64) error {
	leader, voters, members := c.raft.leaderID(), c.raft.voters(), c.raft.members()
	isEnough := func(statuses peerStatuses, _ peerErrors) bool {
		if leader != c.id {
			return statuses[leader] != nil
		}
		return isQuorum(voters, append(slices.Collect(maps.Keys(statuses)), c.id)...)
	}
	statuses, errs := c.peers.query(ctx, without(members, c.id), brief, isEnough)
	mine, others := c.fsm.HashMarks(), c.peers.hashesOf(statuses)
	if _, err := difference(mine, others, len(members)); err != nil {
		return err
	}
	switch {
	case !isEnough(statuses, errs):
		return errNotCompared
	case leader == c.id:
		return compareWithVoters(mine, others, voters)
	case statuses[leader].AppliedIndex < index:
		return errNotCompared
	}
	return compareWithLeader(mine, others[leader], index)
}

// compareWithLeader needs equal hashes at index or later, because the histories may have parted just before it. Both
// peers must have applied that entry. If one of them still has no hash for it, waiting is pointless: a release before
// 0.6.0 keeps only every 1,024th.
func compareWithLeader(mine []fsm.HashMark, leaders map[uint64]uint64, index uint64) error {
	lastEqual, firstDifferent := compareHashes(mine, leaders)
	if firstDifferent > 0 {
		return errDiffers
	}
	var leadersLatest uint64
	for at := range leaders {
		leadersLatest = max(leadersLatest, at)
	}
	hasOwn := slices.ContainsFunc(mine, func(m fsm.HashMark) bool { return m.Index >= index })
	if lastEqual < index && hasOwn && leadersLatest >= index {
		return errNotCompared
	}
	return nil
}

// compareWithVoters fails if a voter differs from this leader and none agrees with it at that index. A leader does not
// wait for followers that are behind, because each compares itself with the leader once it has caught up.
func compareWithVoters(mine []fsm.HashMark, others peerHashes, voters []registry.NodeID) error {
	var confirmed, disputed uint64
	for _, id := range voters {
		lastEqual, firstDifferent := compareHashes(mine, others[id])
		confirmed = max(confirmed, lastEqual)
		disputed = max(disputed, firstDifferent)
	}
	if disputed > confirmed {
		return errDiffers
	}
	return nil
}
