package cluster_test

import (
	"fmt"
	"net"
	"strconv"
	"testing"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// startNamedCluster starts three peers on 127.0.0.2 that advertise DNS names.
func startNamedCluster(t *testing.T, nw *memnet.Network) ([]*testPeer, *dnsZone) {
	t.Helper()
	zone := nameServer(t)
	ports, err := testutil.FreePorts(6)
	if err != nil {
		t.Fatal(err)
	}
	return startCluster(t, nw, 3, func(c *cluster.Config) {
		zone.hosts.Store(c.Name, "127.0.0.2")
		peer, gossip := ":"+strconv.Itoa(ports[0]), ":"+strconv.Itoa(ports[1])
		ports = ports[2:]
		c.PeerAddress, c.PeerAdvertise = "127.0.0.2"+peer, c.Name+".example."+peer
		c.GossipAddress, c.GossipAdvertise = "127.0.0.2"+gossip, c.Name+".example."+gossip
	}), zone
}

// moveTo stops a peer and gives it another IP address. Its old addresses drop connections, like those of a deleted pod.
func (p *testPeer) moveTo(t *testing.T, ip string) {
	t.Helper()
	p.stop()
	for _, address := range []*string{&p.cfg.PeerAddress, &p.cfg.GossipAddress} {
		blackHole(t, *address)
		_, port, _ := net.SplitHostPort(*address)
		*address = net.JoinHostPort(ip, port)
	}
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

func TestMovedPeerIsReadyWhileDNSIsStale(t *testing.T) {
	peers, zone := startNamedCluster(t, kernel)
	leader, followers := leaderOf(t, peers)
	moved := followers[0]
	moved.moveTo(t, "127.0.0.1") // This is the source address of all connections over loopback.
	leader.propose(registry.CreateTopic{Topic: "meanwhile"})
	moved.start()
	moved.waitReady()

	// It advertises the stale address in gossip, so it is declared dead there until DNS catches up.
	leader.waitAbsentInGossip(1)
	zone.hosts.Store(moved.cfg.Name, "127.0.0.1")
	testutil.Eventually(t, func() error {
		if got := moved.GossipAddr(); got != moved.cfg.GossipAddress {
			return fmt.Errorf("it advertises %s", got)
		}
		return nil
	})
	for _, p := range peers {
		p.waitAbsentInGossip(0)
	}
}

func TestAllPeersMoveWhileDNSIsStale(t *testing.T) {
	peers, _ := startNamedCluster(t, kernel)
	for _, p := range peers {
		p.moveTo(t, "127.0.0.3")
	}
	for _, p := range peers {
		p.cfg.GossipAdvertise = p.cfg.GossipAddress
		p.cfg.Join = []string{peers[1].cfg.GossipAddress} // It stands in for a load balancer.
		p.start()
	}
	for _, p := range peers {
		p.waitReady()
	}
}

func TestPeerWithLostDiskIsReplacedWhileDNSIsStale(t *testing.T) {
	peers, _ := startNamedCluster(t, kernel)
	leader, followers := leaderOf(t, peers)
	old := followers[0]
	old.moveTo(t, "127.0.0.3")
	next := startPeer(t, kernel, old.cfg.Name, func(c *cluster.Config) {
		c.PeerAddress, c.PeerAdvertise = old.cfg.PeerAddress, old.cfg.PeerAdvertise
		c.GossipAddress, c.Join = old.cfg.GossipAddress, []string{leader.GossipAddr()}
	})
	next.waitReady()
	for _, p := range leader.status().Peers {
		if p.ID == old.ID() {
			t.Errorf("the old peer is still listed: %+v", p)
		}
	}
}

func TestPeerReplacesAStaleAddressWhileDNSIsSlow(t *testing.T) {
	zone := nameServer(t)
	zone.hosts.Store("a", "127.0.0.2")
	ports, err := testutil.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	port := ":" + strconv.Itoa(ports[0])
	p := startPeer(t, kernel, "a", func(c *cluster.Config) {
		c.GossipAddress, c.GossipAdvertise = "127.0.0.1"+port, "a.example."+port
	})
	awaitAdvertised := func(want string) {
		t.Helper()
		testutil.Eventually(t, func() error {
			if got := p.GossipAddr(); got != want {
				return fmt.Errorf("it advertises %q, want %s", got, want)
			}
			return nil
		})
	}
	awaitAdvertised("127.0.0.2" + port)
	zone.slow.Store(true)
	zone.hosts.Store("a", "127.0.0.1")
	awaitAdvertised("127.0.0.1" + port)
}
