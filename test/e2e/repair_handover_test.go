package e2e_test

import (
	"context"
	"testing"
	"time"
)

// A pause request fails just after its sender has handed over the leadership. Undoing it would give the backlog to the
// one channel that the next leader has created so far.
func TestFormerLeaderLeavesThePause(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(3, repairFlag, stableLeader)
	next := follower(t, c)
	createChannels(t, next.HTTPAddress(), "orders")
	n := w.proxiedNSQD(t, "nsqd", cutOff(t, c.TCPAddresses()...)...)
	w.start(n)
	pause := n.holdAt("orders", repairStep{"/topic/pause", "before"})
	n.publishBacklog(t, "orders")
	pause.wait(t)
	create := n.holdAt("orders", repairStep{"/channel/create", "before"})
	lead(t, next)
	create.wait(t)
	pause.release()
	stays(t, time.Now().Add(500*time.Millisecond), func(ctx context.Context) error {
		return n.hasTopic(ctx, "orders", true, depths{"audit": 0})
	})
	create.release()
	n.wantBacklog(t, "orders")
}
