package cluster_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/registry"
)

// A follower learns of a commit that no further entry follows, and reads add nothing to the log.
func TestFollowerReadsLastWriteWithoutNewEntries(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		leader, followers := leaderOf(t, startCluster(t, nw, 3))
		leader.waitFormat()
		term := leader.RaftInfo().Term
		for i := range 12 {
			topic := fmt.Sprintf("topic-%d", i)
			_, index := leader.propose(registry.CreateTopic{Topic: topic})
			if topics, info := followers[i%2].topics(); !slices.Contains(topics, topic) || info.Index < index {
				t.Fatalf("%s, written at %d, is missing from a read at %d", topic, index, info.Index)
			}
			if now := leader.RaftInfo(); now.Term == term && now.CommitIndex != index {
				t.Errorf("%d entries in an idle cluster", now.CommitIndex-index)
			}
		}
	})
}

// Without the commit notices of package transport, a read would wait for one or two CommitTimeouts.
func BenchmarkFollowerReadAfterWrite(b *testing.B) {
	leader, followers := leaderOf(b, startCluster(b, kernel, 3))
	for b.Loop() {
		b.StopTimer()
		leader.propose(registry.CreateTopic{Topic: "orders"})
		b.StartTimer()
		followers[0].topics()
	}
	if mean, budget := b.Elapsed()/time.Duration(b.N), 50*time.Millisecond; mean > budget {
		b.Errorf("a read waits %v, want at most %v", mean, budget)
	}
}

// No peer confirms the leader's shared rounds here, so only a short round can produce an index.
func TestShortRoundNeedsAMajorityInTheLeadersTerm(t *testing.T) {
	t.Parallel()
	for _, voters := range []int{3, 4} {
		runInBubble(t, fmt.Sprint(voters, " voters"), func(t *testing.T, nw *memnet.Network) {
			leader, followers := leaderOf(t, startCluster(t, nw, voters))
			nonVoter := startPeer(t, nw, "replica", func(c *cluster.Config) {
				c.Join, c.NonVoter = []string{leader.GossipAddr()}, true
			})
			nonVoter.waitReady()
			voter, id, term := followers[0], leader.ClusterID(), leader.RaftInfo().Term
			for _, follower := range followers {
				follower.StopConfirming()
			}
			for _, test := range []struct {
				name string
				from *testPeer
				req  *peerpb.ReadIndexRequest
				want bool
			}{
				{"voter", voter, &peerpb.ReadIndexRequest{ClusterId: id, Term: term}, voters == 3},
				{"voter that has voted since", voter, &peerpb.ReadIndexRequest{ClusterId: id, Term: term + 1}, false},
				{"voter of an older release", voter, &peerpb.ReadIndexRequest{}, false},
				{"non-voter", nonVoter, &peerpb.ReadIndexRequest{ClusterId: id, Term: term}, false},
			} {
				if got := test.from.RequestReadIndex(asked(t), leader.ID(), test.req); got != test.want {
					t.Errorf("%s gets an index: %v, want %v", test.name, got, test.want)
				}
			}
		})
	}
}

func TestFollowerOfThreeReadsWithoutASharedRound(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		metrics := map[string]*prometheus.Registry{}
		leader, followers := leaderOf(t, startCluster(t, nw, 3, func(c *cluster.Config) {
			metrics[c.Name] = prometheus.NewRegistry()
			c.Metrics = cluster.NewMetrics(metrics[c.Name])
		}))
		rounds := func() (n float64) {
			families, err := metrics[leader.cfg.Name].Gather()
			if err != nil {
				t.Fatal(err)
			}
			for _, family := range families {
				if family.GetName() == "lookupd_read_index_rounds_total" {
					for _, m := range family.GetMetric() {
						n += m.GetCounter().GetValue()
					}
				}
			}
			return n
		}
		const reads = 200
		before := rounds()
		for range reads {
			followers[0].topics()
		}
		// The leader runs a round of its own each second.
		if n := rounds() - before; before == 0 || n > reads/2 {
			t.Errorf("the leader ran %v rounds before and %v during %d reads of a follower", before, n, reads)
		}
	})
}

// A follower that starts again has forgotten what is committed. It hears of it
// although nothing new is written, and reads.
func TestFollowerOfIdleClusterStartsAgain(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		peers := startCluster(t, nw, 3)
		_, followers := leaderOf(t, peers)
		_, index := peers[0].propose(registry.CreateTopic{Topic: "orders"})
		f := followers[0]
		f.stop()
		f.start()
		f.waitReady()
		if topics, info := f.topics(); !slices.Contains(topics, "orders") || info.Index < index {
			t.Errorf("topics %v at %d, want what was written at %d", topics, info.Index, index)
		}
	})
}
