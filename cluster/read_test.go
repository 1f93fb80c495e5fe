package cluster_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
)

// A follower learns of a commit that no further entry follows, and reads add nothing to the log.
func TestFollowerReadsLastWriteWithoutNewEntries(t *testing.T) {
	t.Parallel()
	leader, followers := leaderOf(t, startCluster(t, 3))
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
}

// Without the commit notices of package transport, a read would wait for one or two CommitTimeouts.
func BenchmarkFollowerReadAfterWrite(b *testing.B) {
	leader, followers := leaderOf(b, startCluster(b, 3))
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

// A follower that starts again has forgotten what is committed. It hears of it
// although nothing new is written, and reads.
func TestFollowerOfIdleClusterStartsAgain(t *testing.T) {
	t.Parallel()
	peers := startCluster(t, 3)
	_, followers := leaderOf(t, peers)
	_, index := peers[0].propose(registry.CreateTopic{Topic: "orders"})
	f := followers[0]
	f.stop()
	f.start()
	f.waitReady()
	if topics, info := f.topics(); !slices.Contains(topics, "orders") || info.Index < index {
		t.Errorf("topics %v at %d, want what was written at %d", topics, info.Index, index)
	}
}
