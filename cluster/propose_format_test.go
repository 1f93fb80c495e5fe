package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/registry"
)

func TestCommandThatIsTooNewFailsOnlyItsProposal(t *testing.T) {
	t.Parallel()
	peers := startPeers(t, 2, func(p *testPeer) { p.beforeOpen = (*cluster.Node).KeepFirstFormat })
	leader, followers := leaderOf(t, peers)
	p, drain := followers[0], registry.Asked{Command: registry.SetDrain{Producer: "n:4150", On: true}, By: "10.0.0.1"}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()

	const proposals = 32 // So many concurrent proposals share batches.
	var wg sync.WaitGroup
	for i := range proposals {
		wg.Go(func() {
			if _, _, err := p.Propose(ctx, registry.CreateTopic{Topic: fmt.Sprint("t", i)}); err != nil {
				t.Errorf("a command that the format has: %v", err)
			}
		})
		wg.Go(func() {
			_, _, err := p.Propose(ctx, registry.CreateTopic{Topic: "refused"}, drain)
			if !errors.Is(err, cluster.ErrOldPeers) {
				t.Errorf("a command that is too new: %v", err)
			}
		})
	}
	wg.Wait()
	if topics, _ := p.topics(); len(topics) != proposals || slices.Contains(topics, "refused") {
		t.Errorf("the topics are %v", topics)
	}

	// A peer that is cut off cannot know whether the format has risen.
	leader.stop()
	ctx, cancel = context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, _, err := p.Propose(ctx, drain); !errors.Is(err, cluster.ErrNoQuorum) {
		t.Errorf("without a quorum: %v", err)
	}
	p.stop()
	if _, _, err := p.Propose(t.Context(), drain); !errors.Is(err, cluster.ErrStopped) {
		t.Errorf("after Close: %v", err)
	}
}

// A new peer has the first format until it has received the log.
func TestStartingPeerAcceptsCommandsOfTheClustersFormat(t *testing.T) {
	t.Parallel()
	first := startCluster(t, 1)[0]
	first.waitFormat()
	p := startPeer(t, "new", func(cfg *cluster.Config) { cfg.Join = []string{first.GossipAddr()} })
	results, _ := p.propose(registry.SetAddress{NSQD: "n:4150", Network: "outside", Host: "n.example"})
	if results[0] != registry.ResultChanged {
		t.Errorf("the result is %v", results[0])
	}
}
