package transport

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/registry"
)

// noticeDelay is how long a commit notice waits for further entries, which make it unnecessary.
const noticeDelay = 2 * time.Millisecond

// commitNotices tells followers that the entries which they have stored are committed. Raft does so only with the next
// entries or after CommitTimeout, and a follower's reads and long polls wait until then.
//
// A notice is the empty AppendEntries request that Raft sends at that timeout, so it may be lost or late.
type commitNotices struct {
	mu      sync.Mutex
	pending map[raft.ServerID]pendingNotice
	awaited map[raft.ServerID]uint64 // awaited has the latest read index that each follower was given.
}

// pendingNotice is the latest notice for a follower, which may have been sent already.
type pendingNotice struct {
	timer     *time.Timer
	cancel    context.CancelFunc
	committed uint64 // committed is the commit index that the follower knows without the notice.
}

func newCommitNotices() *commitNotices {
	return &commitNotices{pending: map[raft.ServerID]pendingNotice{}, awaited: map[raft.ServerID]uint64{}}
}

// replace cancels the pending notice for a follower. next may be the zero value.
func (c *commitNotices) replace(id raft.ServerID, next pendingNotice) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if previous := c.pending[id]; previous.timer != nil {
		previous.timer.Stop()
		previous.cancel()
	}
	c.pending[id] = next
	c.expediteLocked(id)
}

// expediteLocked skips the rest of noticeDelay if a read on the follower is waiting for the notice.
func (c *commitNotices) expediteLocked(id raft.ServerID) {
	if notice := c.pending[id]; notice.timer != nil && c.awaited[id] > notice.committed && notice.timer.Stop() {
		notice.timer.Reset(0)
	}
}

// ExpediteCommit tells the leader's transport that reads on a follower wait until it learns that index is committed.
func (n *Network) ExpediteCommit(follower registry.NodeID, index uint64) {
	c, id := n.transport.notices, raft.ServerID(follower)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.awaited[id] = index
	c.expediteLocked(id)
}

// scheduleNotice is called when a follower has stored the entries of a request.
func (t *transport) scheduleNotice(id raft.ServerID, target raft.ServerAddress, stored *raft.AppendEntriesRequest) {
	n, last := t.network, stored.Entries[len(stored.Entries)-1]
	notice := &raft.AppendEntriesRequest{
		RPCHeader: stored.RPCHeader, Term: stored.Term,
		PrevLogEntry: last.Index, PrevLogTerm: last.Term, LeaderCommitIndex: last.Index,
	}
	ctx, cancel := context.WithCancel(n.ctx)
	timer := time.AfterFunc(noticeDelay, func() {
		defer cancel()
		// Leadership is checked after the wait, because another leader's entry may have been applied at that index.
		if n.cfg.WaitApplied(ctx, last.Index) == nil && n.mayLead(notice.Term, registry.NodeID(id)) && !n.Silenced() {
			_ = t.sendEntries(id, target, notice, &raft.AppendEntriesResponse{})
		}
	})
	t.notices.replace(id, pendingNotice{timer: timer, cancel: cancel, committed: stored.LeaderCommitIndex})
}
