package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// advertiseNames makes a peer advertise the DNS name of its host.
func advertiseNames(c *cluster.Config) {
	fixedPorts(c)
	c.PeerAdvertise, c.GossipAdvertise = fmt.Sprint(c.Name, ":", peerPort), fmt.Sprint(c.Name, ":", gossipPort)
}

// move stops a peer and gives it another IP address, of which DNS knows nothing. Its old address drops all packets,
// like that of a deleted pod.
func (p *testPeer) move() {
	p.stop()
	p.nw.Cut(p.host())
	p.cfg.Stack = p.nw.Host("moved-" + p.cfg.Name)
	fixedPorts(&p.cfg)
}

func (p *testPeer) waitAbsentInGossip(want int) {
	p.t.Helper()
	testutil.Eventually(p.t, func() error {
		if got := p.Sizes().GossipAbsent; got != want {
			return fmt.Errorf("%s misses %d peers in gossip, want %d", p.cfg.Name, got, want)
		}
		return nil
	})
}

func (p *testPeer) waitAdvertised(want string) {
	p.t.Helper()
	testutil.Eventually(p.t, func() error {
		if got := p.GossipAddr(); got != want {
			return fmt.Errorf("%s advertises %q, want %s", p.cfg.Name, got, want)
		}
		return nil
	})
}

func TestMovedPeerIsReadyWhileDNSIsStale(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		peers := startCluster(t, nw, 3, advertiseNames)
		leader, followers := leaderOf(t, peers)
		moved := followers[0]
		moved.move()
		leader.propose(registry.CreateTopic{Topic: "meanwhile"})
		moved.start()
		moved.waitReady()

		// It advertises the stale address in gossip, so it is declared dead there until DNS catches up.
		leader.waitAbsentInGossip(1)
		nw.SetName(moved.cfg.Name, moved.host())
		moved.waitAdvertised(moved.cfg.GossipAddress)
		for _, p := range peers {
			p.waitAbsentInGossip(0)
		}
	})
}

func TestAllPeersMoveWhileDNSIsStale(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		peers := startCluster(t, nw, 3, advertiseNames)
		for _, p := range peers {
			p.move()
		}
		for _, p := range peers {
			p.cfg.GossipAdvertise = p.cfg.GossipAddress
			p.cfg.Join = []string{peers[1].cfg.GossipAddress} // It stands in for a load balancer.
		}
		startAll(peers...)
	})
}

func TestPeerWithLostDiskIsReplacedWhileDNSIsStale(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		leader, followers := leaderOf(t, startCluster(t, nw, 3, advertiseNames))
		old := followers[0]
		old.move()
		next := startPeer(t, nw, old.cfg.Name, func(c *cluster.Config) {
			c.Stack, c.PeerAdvertise, c.Join = old.host(), old.cfg.PeerAdvertise, []string{leader.GossipAddr()}
			fixedPorts(c)
		})
		next.waitReady()
		for _, p := range leader.status().Peers {
			if p.ID == old.ID() {
				t.Errorf("the old peer is still listed: %+v", p)
			}
		}
	})
}

// slowLookup is longer than a starting peer waits for DNS, and shorter than the resolver's default timeout of 5 s.
const slowLookup = 2500 * time.Millisecond

func TestPeerReplacesAStaleAddressWhileDNSIsSlow(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		host, former := nw.Host("a"), nw.Host("former")
		nw.SetName("a", former)
		p := startPeer(t, nw, "a", advertiseNames)
		p.waitAdvertised(former.Addr(gossipPort))
		nw.SetDNSDelay(slowLookup)
		nw.SetName("a", host)
		p.waitAdvertised(host.Addr(gossipPort))
	})
}

func TestNewPeersFormAClusterWhileDNSIsSlow(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		nw.SetDNSDelay(slowLookup)
		startCluster(t, nw, 2, advertiseNames, func(c *cluster.Config) { c.Join = []string{"p1", "p2"} })
	})
}

// Peers know each other by name. They elect a leader without a name server, and one that starts meanwhile finds the
// others.
func TestNameServerDown(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		peers := startCluster(t, nw, 3, advertiseNames, func(c *cluster.Config) { c.GossipAdvertise = "" })
		peers[0].propose(registry.CreateTopic{Topic: "before"})
		nw.SetDNSDelay(time.Hour)
		leader, followers := leaderOf(t, peers)
		leader.stop()
		followers[0].propose(registry.CreateTopic{Topic: "meanwhile"})
		startAll(leader)
		leader.propose(registry.CreateTopic{Topic: "back"})
	})
}
