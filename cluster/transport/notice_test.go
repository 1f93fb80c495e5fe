package transport_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// The leader notifies a follower once it has applied the follower's last entry, unless its term has ended by then.
func TestCommitNotice(t *testing.T) {
	t.Parallel()
	const follower = "b-00000002"
	var term atomic.Uint64
	termAtApply, known := make(chan uint64), newAddresses()
	b := known.open(t, follower, &handler{})
	a := known.open(t, "a-00000001", &handler{}, func(c *transport.Config) {
		c.Term, c.Leader = term.Load, func() registry.NodeID { return c.Node }
		c.Member = func(registry.NodeID) bool { return true }
		c.WaitApplied = func(context.Context, uint64) error { term.Store(<-termAtApply); return nil }
	})
	receive := func() *raft.AppendEntriesRequest {
		select {
		case rpc := <-b.Transport().Consumer():
			rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			return rpc.Command.(*raft.AppendEntriesRequest)
		case <-time.After(10 * time.Second):
			t.Fatal("no request")
			return nil
		}
	}
	replicate := func(index uint64) {
		request := &raft.AppendEntriesRequest{Term: 5, PrevLogEntry: index - 1}
		request.Entries = []*raft.Log{{Index: index, Term: 4}}
		done := make(chan error, 1)
		go func() {
			done <- a.Transport().AppendEntries(follower, follower, request, &raft.AppendEntriesResponse{})
		}()
		if got := receive(); len(got.Entries) == 0 {
			t.Fatalf("got a notice instead of entry %d: %+v", index, got)
		}
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}

	replicate(2)
	termAtApply <- 6
	replicate(3)
	termAtApply <- 5
	if n := receive(); n.Term != 5 || n.PrevLogEntry != 3 || n.PrevLogTerm != 4 || n.LeaderCommitIndex != 3 {
		t.Errorf("the notice is %+v", n)
	}
}

// Raft's own timeout is out of the way, so only a notice can tell the follower that its last entry is committed.
func TestRaftAcceptsCommitNotices(t *testing.T) {
	t.Parallel()
	const leaderID, followerID = "a-00000001", "b-00000002"
	known, voters := newAddresses(), members(leaderID, followerID)
	passive := raft.DefaultConfig()
	passive.HeartbeatTimeout, passive.ElectionTimeout = time.Hour, time.Hour
	follower := known.raftWith(t, passive, followerID, voters)

	var term atomic.Uint64
	applied, cfg := make(chan struct{}), raft.DefaultConfig()
	cfg.CommitTimeout, cfg.LeaderLeaseTimeout = time.Hour, cfg.HeartbeatTimeout
	leader := known.raftWith(t, cfg, leaderID, voters, func(c *transport.Config) {
		c.Term, c.Leader = term.Load, func() registry.NodeID { return leaderID }
		c.Member = func(registry.NodeID) bool { return true }
		c.WaitApplied = func(ctx context.Context, _ uint64) error {
			select {
			case <-applied:
			case <-ctx.Done():
			}
			return ctx.Err()
		}
	})
	testutil.Eventually(t, func() error { return leader.Apply([]byte("entry"), time.Second).Error() })
	term.Store(leader.CurrentTerm())
	close(applied)
	select {
	case <-follower.fsm.applied:
	case <-time.After(testutil.Timeout):
		t.Error("the follower has not applied the entry")
	}
}
