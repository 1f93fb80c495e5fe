package cluster

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster/peerpb"
)

func TestStartingPeerDeposesNoLeaderThatItWouldReplace(t *testing.T) {
	t.Parallel()
	type position struct{ term, index uint64 }
	const responds, rejects, exits = "responds", "rejects", "exits"
	// The peer is in term 6, and its log ends at entry 2 of term 4. peerB leads, and peerC is the third voter.
	for name, test := range map[string]struct {
		leaderTerm, otherTerm uint64 // otherTerm is 0 if peerC confirms nothing.
		leaderLog             position
		want                  string
	}{
		"the majority has forgotten a term":       {3, 3, position{3, 9}, exits},
		"the leader has forgotten its entries":    {4, 4, position{4, 1}, exits},
		"the leader has been replaced":            {3, 4, position{3, 9}, rejects},
		"a later leader has cut the leader's log": {4, 5, position{4, 1}, rejects},
		"the third voter is restarting":           {3, 0, position{3, 9}, rejects},
		"the leader is restarting":                {4, 4, position{}, rejects},
		"only the peer's elections have failed":   {4, 4, position{4, 2}, responds},
		"the leader has a later entry":            {5, 5, position{5, 1}, responds},
	} {
		runInBubble(t, name, func(t *testing.T) {
			n := newIdleNode(t, 3, 0)
			n.leaderGuard.isNeeded = func() bool { return true }
			must(t, n.raftLog.StoreLog(&raft.Log{Index: 2, Term: 4, Type: raft.LogNoop}))
			must(t, n.stubs[peerC].appendEntries(&raft.AppendEntriesRequest{Term: 6}))
			leader := n.stubs[peerB]
			for stub, term := range map[*stubPeer]uint64{leader: test.leaderTerm, n.stubs[peerC]: test.otherTerm} {
				stub.handle(func(req proto.Message) proto.Message {
					if confirm, ok := req.(*peerpb.ConfirmRequest); ok {
						return &peerpb.ConfirmResponse{Ok: term > 0 && term <= confirm.Term}
					}
					return &peerpb.StatusResponse{LastLogTerm: test.leaderLog.term, LastLogIndex: test.leaderLog.index}
				})
			}
			reaction := func(err error) string {
				if fatal := n.fatalError(); errors.Is(fatal, ErrAhead) {
					return exits
				} else if err != nil {
					return rejects
				}
				return responds
			}

			heartbeat := &raft.AppendEntriesRequest{Term: test.leaderTerm}
			if got := reaction(leader.appendEntries(heartbeat)); got != test.want {
				t.Errorf("after a heartbeat, the peer %s", got)
			}
			snapshot := &raft.InstallSnapshotRequest{RPCHeader: leader.header(), Term: test.leaderTerm}
			if got := reaction(n.admit(testContext(t), peerB, snapshot)); got != test.want {
				t.Errorf("after a snapshot, the peer %s", got)
			}
			n.starting.clear()
			if got := reaction(leader.appendEntries(heartbeat)); got != responds {
				t.Errorf("once it has served, the peer %s", got)
			}
		})
	}
}
