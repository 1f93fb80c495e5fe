package cluster

import (
	"context"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

// A follower ignores a snapshot that is behind its data, and Raft would resend that one forever.
func TestLeaderTakesANewSnapshotIfItSendsOneTwice(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 3, 0)
		n.start(func(ctx context.Context) { n.snapshots.run(ctx, n.raft, n.fsm) })
		for range 2 { // The response does not matter.
			_ = n.net.Transport().InstallSnapshot(raft.ServerID(peerB), raft.ServerAddress(peerB),
				&raft.InstallSnapshotRequest{LastLogIndex: 1}, &raft.InstallSnapshotResponse{}, strings.NewReader(""))
		}
		waitUntil(t, "a snapshot is taken", func() bool { return n.fsm.Unsaved() == 0 })
	})
}

func TestFailedSnapshotDoesNotCountAsTaken(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleFollower(t) // Raft has nothing to save yet.
		if n.snapshots.take(testContext(t), n.raft) {
			t.Error("take() reports success")
		}
	})
}
