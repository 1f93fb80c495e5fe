package cluster

import (
	"maps"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/orphans"
	"github.com/lookupd/lookupd/registry"
)

func (n *idleNode) newDuties() *duties {
	return &duties{log: n.log, raft: n.raft, fsm: n.fsm, peers: n.peers, proposer: n.proposer, configurer: n.configurer}
}

func TestDutiesEndWithTheLeadership(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleNode(t, 3, 0)
		n.start(n.allLoops...)
		waitUntil(t, "an election begins", n.net.StartElection)
		waitUntil(t, "autopilot runs", func() bool { return n.promoter.pilot.Load() != nil })
		must(t, n.stubs[peerB].appendEntries(&raft.AppendEntriesRequest{Term: 3}))
		waitUntil(t, "autopilot stops", func() bool { return n.promoter.pilot.Load() == nil })
	})
}

func TestOrphanCheckSeesTheStateOfEveryPeerWithSessions(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 3, 0)
		for _, id := range []registry.NodeID{peerB, peerC, peerD} { // peerD is not a member.
			open := registry.OpenSession{
				Session: registry.SessionID{Node: id, Epoch: 1, Seq: 1},
				Producer: registry.ProducerInfo{
					BroadcastAddress: id.Name(), TCPPort: 4150, HTTPPort: 4151, Version: "1",
				},
			}
			must(t, n.raft.Apply(encodeCommand(t, id, 1, open), 0).Error())
		}
		n.setStatuses(peerStatuses{peerB: {Epoch: 2, Unavailable: true}})
		want := map[registry.NodeID]orphans.Peer{
			n.ID(): {Alive: true, Epoch: 1}, peerB: {Alive: true, Epoch: 2, Unavailable: true}, peerC: {}, peerD: {},
		}
		if got := n.newDuties().sessionPeers(testContext(t)); !maps.Equal(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}
