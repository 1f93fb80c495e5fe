package cluster_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/registry"
)

// noHandler answers no call: it is of a network that only makes them.
type noHandler struct{ transport.Handler }

// TestForwardedBatches sends batches as a peer of the cluster would that is
// mistaken or worse.
func TestForwardedBatches(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		const self = registry.NodeID("stranger-00000009")
		peers := startCluster(t, nw, 3)
		leader, followers := leaderOf(t, peers)
		addresses := map[registry.NodeID]string{}
		for _, p := range peers {
			addresses[p.ID()] = p.PeerAddr()
		}
		network := transport.New(transport.Config{
			Node: self, Epoch: 1, ClusterID: leader.ClusterID,
			Stack: nw.Host("stranger"), Address: ":0", Handler: noHandler{},
			Resolve: func(id registry.NodeID) (string, bool) { return addresses[id], true },
			Logger:  testLogger(t, "stranger"),
		})
		if err := network.Open(); err != nil {
			t.Fatal(err)
		}
		defer network.Close()
		encode := func(origin registry.NodeID, commands ...registry.Command) []byte {
			data, err := fsm.EncodeBatch(fsm.Batch{Origin: origin, Epoch: 1, Number: 1, Commands: commands})
			if err != nil {
				t.Fatal(err)
			}
			return data
		}
		create := registry.CreateTopic{Topic: "forwarded"}
		register := registry.Register{
			Session: registry.SessionID{Node: self, Epoch: 1, Seq: 1}, Producer: "h:4150", Topic: "registered",
		}
		foreign := register
		foreign.Session.Node = leader.ID()
		for _, test := range []struct {
			name  string
			to    *testPeer
			batch []byte
			code  peerpb.Code
			// results of an applied batch
			results []byte
		}{
			{"H16 at a follower", followers[0], encode(self, create), peerpb.Code_CODE_NOT_LEADER, nil},
			{"R12 in another's name", leader, encode(followers[0].ID(), create), peerpb.Code_CODE_REFUSED, nil},
			{
				"R9 command of a later version", leader,
				slices.Concat(encode(self, create), []byte{0x22, 4, 15<<3 | 2, 2, 0x78, 1}),
				peerpb.Code_CODE_REFUSED, nil,
			},
			{"R4 garbage", leader, []byte("\xff\xff\xff"), peerpb.Code_CODE_REFUSED, nil},
			{"R12 unknown and foreign session", leader, encode(self, register, foreign), peerpb.Code_CODE_OK, []byte{
				byte(registry.ResultSessionNotOpen), byte(registry.ResultForeignSession),
			}},
		} {
			answer := &peerpb.ForwardResponse{}
			err := network.Call(asked(t), test.to.ID(), &peerpb.ForwardRequest{Batch: test.batch}, answer)
			if err != nil || answer.GetCode() != test.code || answer.GetLeaderId() != string(leader.ID()) ||
				!slices.Equal(answer.GetResults(), test.results) {
				t.Errorf("%s: got %v, %v", test.name, answer, err)
			}
		}
		for _, p := range peers {
			if topics, _ := p.topics(); len(topics) != 0 {
				t.Errorf("%s has %v", p.cfg.Name, topics)
			}
		}
	})
}

// A peer without a snapshot starts in the first format, in which commands have no conditions. It learns of the leader
// before it has replayed the log.
func TestStartingPeerKeepsTheConditionsOfItsCommands(t *testing.T) {
	t.Parallel()
	noSnapshots := func(cfg *cluster.Config) { cfg.Snapshots.Interval = time.Hour }
	restart := func(p *testPeer) *testPeer {
		p.stop()
		p.start()
		return p
	}
	join := func(p *testPeer) *testPeer {
		return startPeer(p.t, p.nw, "new", func(cfg *cluster.Config) { cfg.Join = []string{p.GossipAddr()} })
	}
	for name, start := range map[string]func(*testPeer) *testPeer{"restarted leader": restart, "new follower": join} {
		runInBubble(t, name, func(t *testing.T, nw *memnet.Network) {
			first := startCluster(t, nw, 1, noSnapshots)[0]
			first.waitFormat()
			_, before := first.propose(registry.CreateTopic{Topic: "deleted"})
			first.propose(registry.DeleteTopic{Topic: "deleted"}, registry.CreateTopic{Topic: "created"})

			p := start(first)
			results, _ := p.propose(
				registry.UnlessDeleted{Command: registry.CreateTopic{Topic: "deleted"}, After: before},
				registry.UnlessChanged{Command: registry.DeleteTopic{Topic: "created"}, After: before})
			if topics, _ := p.topics(); !slices.Equal(topics, []string{"created"}) {
				t.Errorf("late commands had the results %v, and left the topics %v", results, topics)
			}
		})
	}
}
