package cluster_test

import (
	"net/netip"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/memnet"
)

// kernel takes the place of a network in memory for peers that need real sockets, and therefore the wall clock.
var kernel *memnet.Network

// inBubble runs a parallel test on a virtual clock and a network in memory.
func inBubble(t *testing.T, test func(*testing.T, *memnet.Network)) {
	t.Helper()
	t.Parallel()
	memnet.Run(t, test)
}

// runInBubble is inBubble for a subtest. A bubble cannot have subtests of its own.
func runInBubble(t *testing.T, name string, test func(*testing.T, *memnet.Network)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { inBubble(t, test) })
}

// These are the default ports.
const peerPort, gossipPort = 4162, 4163

// gossipAddress returns where a peer with fixedPorts gossips. Until it starts, its host refuses connections.
func gossipAddress(nw *memnet.Network, name string) string { return nw.Host(name).Addr(gossipPort) }

// fixedPorts makes a peer keep its addresses across restarts.
func fixedPorts(c *cluster.Config) {
	host := c.Stack.(*memnet.Host)
	c.PeerAddress, c.GossipAddress = host.Addr(peerPort), host.Addr(gossipPort)
}

func (p *testPeer) host() *memnet.Host { return p.cfg.Stack.(*memnet.Host) }

// block drops what other peers send to the peer port, until the network heals. Gossip and the connections that this
// peer opens still work.
func (p *testPeer) block(others ...*testPeer) {
	for _, other := range others {
		p.nw.CutPort(p.host(), netip.MustParseAddrPort(p.PeerAddr()).Port(), other.host())
	}
}

// wantElapsed checks how much time has passed.
func wantElapsed(t *testing.T, what string, since time.Time, earliest, latest time.Duration) {
	t.Helper()
	if took := time.Since(since); took < earliest || took > latest {
		t.Errorf("%s after %v, want %v to %v", what, took, earliest, latest)
	}
}
