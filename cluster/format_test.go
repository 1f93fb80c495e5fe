package cluster_test

import (
	"testing"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/registry"
)

// A new peer has the first format until it has received the log.
func TestStartingPeerAcceptsCommandsOfTheClustersFormat(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		first := startCluster(t, nw, 1)[0]
		first.waitFormat()
		p := startPeer(t, nw, "new", func(cfg *cluster.Config) { cfg.Join = []string{first.GossipAddr()} })
		results, _ := p.propose(registry.SetAddress{NSQD: "n:4150", Network: "outside", Host: "n.example"})
		if results[0] != registry.ResultChanged {
			t.Errorf("the result is %v", results[0])
		}
	})
}
