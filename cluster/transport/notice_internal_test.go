package transport

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/registry"
)

// Follower b has stored entry 8, and knows that entry 7 is committed.
func TestWaitingReadExpeditesTheCommitNotice(t *testing.T) {
	stored := &raft.AppendEntriesRequest{Entries: []*raft.Log{{Index: 8}}, LeaderCommitIndex: 7}
	for _, c := range []struct {
		reader    registry.NodeID
		index     uint64
		readFirst bool
		want      time.Duration
	}{{"b", 8, false, 0}, {"b", 8, true, 0}, {"b", 7, false, noticeDelay}, {"c", 8, false, noticeDelay}} {
		synctest.Test(t, func(t *testing.T) {
			start, due := time.Now(), make(chan time.Duration, 2)
			n := &Network{ctx: t.Context()}
			n.transport = &transport{network: n, notices: newCommitNotices()}
			n.cfg.WaitApplied = func(context.Context, uint64) error { due <- time.Since(start); return ErrClosed }
			if c.readFirst {
				n.ExpediteCommit(c.reader, c.index)
			}
			if n.transport.scheduleNotice("b", "b", stored); !c.readFirst {
				n.ExpediteCommit(c.reader, c.index)
			}
			if got := <-due; got != c.want {
				t.Errorf("%+v: the notice is due after %v", c, got)
			}
			n.ExpediteCommit("b", 8)
			if synctest.Wait(); len(due) > 0 {
				t.Errorf("%+v: another read repeats the notice", c)
			}
		})
	}
}

func TestOnlyALeaderThatHasAppliedTheEntrySendsANotice(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		leader      registry.NodeID
		waitErr     error
		stuck, want bool
	}{
		"applied":      {leader: "a", want: true},
		"not applied":  {leader: "a", waitErr: context.Canceled},
		"stepped down": {},
		"stuck":        {leader: "a", stuck: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var dialed atomic.Bool
			tr := newTransport(New(Config{
				Node:    "a",
				Term:    func() uint64 { return 5 },
				Leader:  func() registry.NodeID { return tt.leader },
				Member:  func(registry.NodeID) bool { return true },
				Resolve: func(registry.NodeID) (string, bool) { dialed.Store(true); return "", false },
				WaitApplied: func(_ context.Context, index uint64) error {
					if index != 3 {
						t.Errorf("%s: waited for entry %d instead of the last one", name, index)
					}
					return tt.waitErr
				},
			}))
			defer tr.Close()
			tr.network.Silence(tt.stuck)
			entries := []*raft.Log{{Index: 2}, {Index: 3}}
			tr.scheduleNotice("b", "b", &raft.AppendEntriesRequest{Term: 5, Entries: entries})
			time.Sleep(2 * noticeDelay)
			if got := dialed.Load(); got != tt.want {
				t.Errorf("%s: sent a notice: %v", name, got)
			}
		})
	}
}
