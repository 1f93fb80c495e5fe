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
	pending map[raft.ServerID]func() // Each function cancels the latest notice for a follower.
}

// replace cancels the pending notice for a follower. cancel may be nil.
func (c *commitNotices) replace(id raft.ServerID, cancel func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if previous := c.pending[id]; previous != nil {
		previous()
	}
	if c.pending == nil {
		c.pending = map[raft.ServerID]func(){}
	}
	c.pending[id] = cancel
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
			_ = t.NetworkTransport.AppendEntries(id, target, notice, &raft.AppendEntriesResponse{})
		}
	})
	t.notices.replace(id, func() { timer.Stop(); cancel() })
}
