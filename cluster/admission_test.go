package cluster_test

import (
	"testing"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/memnet"
)

func (p *testPeer) waitJoined(member *testPeer) {
	p.t.Helper()
	p.waitReady()
	member.waitReady()
	if p.ClusterID() != member.ClusterID() {
		p.t.Fatalf("%s is in cluster %s, and %s in %s", p.cfg.Name, p.ClusterID(), member.cfg.Name, member.ClusterID())
	}
}

// startCaller starts a cluster of one that keeps dialing an address.
func startCaller(t *testing.T, nw *memnet.Network, address string) *testPeer {
	t.Helper()
	p := startPeer(t, nw, "caller", nil)
	p.waitReady()
	p.stop()
	p.cfg.Join = []string{address}
	p.start()
	return p
}

func TestNewPeerIgnoresAClusterThatOnlyContactsIt(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		caller := startCaller(t, nw, gossipAddress(nw, "new"))
		p := startPeer(t, nw, "new", func(c *cluster.Config) {
			fixedPorts(c)
			c.Join = []string{gossipAddress(nw, "intended")}
		})
		p.waitsFor("-join does not lead to it (if this peer belongs there, add " + caller.GossipAddr() + " to -join)")

		p.waitJoined(startPeer(t, nw, "intended", fixedPorts))
	})
}

// The peer that all others name in -join has nobody to ask after it has lost its disk.
func TestSeedJoinsTheClusterThatContactsIt(t *testing.T) {
	t.Parallel()
	for name, joinsItself := range map[string]bool{"without -join": false, "with itself in -join": true} {
		runInBubble(t, name, func(t *testing.T, nw *memnet.Network) {
			at := []string{gossipAddress(nw, "seed")}
			caller := startCaller(t, nw, at[0])
			startPeer(t, nw, "seed", func(c *cluster.Config) {
				c.GossipAddress, c.BootstrapExpect = at[0], 3
				if joinsItself {
					c.Join = at
				}
			}).waitJoined(caller)
		})
	}
}

// The seeds name only each other, so their -join never leads to the founder.
func TestSeedsJoinTheClusterThatTheirPoolCreates(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		seeds := []string{gossipAddress(nw, "seed1"), gossipAddress(nw, "seed2")}
		var peers []*testPeer
		for i, name := range []string{"seed1", "seed2", "a"} {
			peers = append(peers, startPeer(t, nw, name, func(c *cluster.Config) {
				c.Join = seeds
				if i < len(seeds) {
					c.GossipAddress = seeds[i]
				} else {
					c.BootstrapExpect = 2
				}
			}))
		}
		peers[2].waitsFor("found 1 of 2 expected peers")
		b := startPeer(t, nw, "b", func(c *cluster.Config) { c.Join, c.BootstrapExpect = seeds, 2 })
		for _, p := range peers {
			p.waitJoined(b)
		}
	})
}

func TestClusterNameSeparatesOnlyNewPeers(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		prod := startPeer(t, nw, "a", func(c *cluster.Config) { c.ClusterName = "prod" })
		prod.waitReady()
		p := startPeer(t, nw, "b", func(c *cluster.Config) {
			c.ClusterName, c.Join = "test", []string{prod.GossipAddr()}
		})
		p.waitsFor(prod.GossipAddr() + ": it has another -cluster-name")
		for _, name := range []string{"prod", "renamed"} {
			p.stop()
			p.cfg.ClusterName = name
			p.start()
			p.waitJoined(prod)
		}
	})
}

func TestNamedSeedIgnoresAnUnnamedCluster(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		at := []string{gossipAddress(nw, "x")}
		caller := startCaller(t, nw, at[0])
		staging := func(c *cluster.Config) { c.ClusterName, c.Join, c.BootstrapExpect = "staging", at, 2 }
		seed := startPeer(t, nw, "x", func(c *cluster.Config) {
			staging(c)
			c.GossipAddress = at[0]
		})
		seed.waitsFor("ignoring the cluster of caller")
		seed.waitJoined(startPeer(t, nw, "y", staging))
		if seed.ClusterID() == caller.ClusterID() {
			t.Error("the new peers have joined the caller's cluster")
		}
	})
}

func TestReplacementJoinsAlthoughItsSeedIsRetired(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		member := startPeer(t, nw, "a", nil)
		start := func(name, join string) *testPeer {
			return startPeer(t, nw, name, func(c *cluster.Config) {
				fixedPorts(c)
				c.Join, c.NonVoter = []string{join}, true
			})
		}
		lost := start("b", member.GossipAddr())
		lost.waitJoined(member)
		lost.stop()
		start("b", gossipAddress(nw, "retired")).waitJoined(member)
	})
}

func TestClusterNamesIgnoreCase(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		names := map[string]string{"p1": "Prod", "p2": "PROD"}
		peers := startCluster(t, nw, 2, func(c *cluster.Config) { c.ClusterName = names[c.Name] })
		startPeer(t, nw, "p3", func(c *cluster.Config) {
			c.ClusterName, c.Join = "prod", []string{peers[0].GossipAddr()}
		}).waitJoined(peers[0])
	})
}

func TestNewPeersWithDifferentNamesBothSayWhyTheyWait(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		seed := startPeer(t, nw, "a", func(c *cluster.Config) { c.ClusterName, c.BootstrapExpect = "prod", 2 })
		other := startPeer(t, nw, "b", func(c *cluster.Config) {
			c.ClusterName, c.BootstrapExpect, c.Join = "test", 2, []string{seed.GossipAddr()}
		})
		seed.waitsFor("ignoring the new peer b: it has another -cluster-name")
		other.waitsFor("ignoring the new peer a: it has another -cluster-name")
	})
}

func TestNewPeerJoinsWhileOnlyAFollowerHasItsClusterName(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		leader := startPeer(t, nw, "a", func(c *cluster.Config) { c.ClusterName = "old" })
		start := func(name, clusterName string) *testPeer {
			return startPeer(t, nw, name, func(c *cluster.Config) {
				c.ClusterName, c.Join, c.NonVoter = clusterName, []string{leader.GossipAddr()}, true
			})
		}
		follower := start("b", "old")
		follower.waitJoined(leader)
		follower.stop()
		follower.cfg.ClusterName = "new"
		follower.start()
		start("c", "new").waitJoined(leader)
	})
}
