package main

import (
	"net/http"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

// passesHealthCheck reports whether the image's health check would pass.
func (p *testPeer) passesHealthCheck() bool {
	return p.request(http.MethodGet, "/readyz?exclude=quorum&exclude=waiting", "").status == http.StatusOK
}

// Docker Swarm publishes the name of a container only once its health check has passed.
func TestClusterFormsAndReturnsIfOnlyHealthyPeersHaveNames(t *testing.T) {
	runCluster(t, 0, func(t *testing.T, c *testCluster) {
		for _, name := range []string{"a", "b", "c"} {
			c.peers = append(c.peers,
				c.newPeer(name, "-join=task-a,task-b,task-c", "-bootstrap-expect=3", "-broadcast-address=task-"+name))
		}
		for _, round := range []string{"first", "second"} {
			for _, p := range c.peers {
				p.Host = c.Host(round + "-" + p.name) // Each task has a new address.
				c.SetName(p.name, p.Host)
				p.start()
			}
			startStopwatch(t).expect(9*time.Second, 11*time.Second, "the check passes", c.peers[0].passesHealthCheck)
			for _, p := range c.peers {
				await(t, "the check passes", p.passesHealthCheck)
				if got := p.request(http.MethodGet, "/readyz?exclude=quorum", ""); got.status == http.StatusOK {
					t.Errorf("%s is ready before it has a leader", p.name)
				}
			}
			for _, p := range c.peers {
				c.SetName("task-"+p.name, p.Host)
			}
			awaitServing(c.peers...)
			for _, p := range c.peers {
				p.stop()
				c.SetName("task-" + p.name)
			}
		}
	})
}

// A rolling update that goes by the health check must stop at a peer that cannot join.
func TestHealthCheckFailsIfTheOtherPeersAreNotAbsent(t *testing.T) {
	const peerPort = 4162
	for name, lockOut := range map[string]func(*testing.T, *testCluster, *testPeer){
		"new disk and another gossip key": func(t *testing.T, _ *testCluster, p *testPeer) {
			p.dataPath = t.TempDir() + "/data"
			keys := secretstest.WriteGossipKeys(t, t.TempDir(), secretstest.GossipKey())
			p.flags = append(p.flags, "-gossip-key-file="+keys)
		},
		"only gossip works": func(_ *testing.T, c *testCluster, p *testPeer) {
			for _, other := range c.othersThan(p) {
				c.CutPort(p.Host, peerPort, other.Host)
				c.CutPort(other.Host, peerPort, p.Host)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(t *testing.T, c *testCluster) {
				p := c.peers[2]
				p.stop()
				lockOut(t, c, p)
				p.start()
				for range 60 {
					time.Sleep(time.Second)
					if p.passesHealthCheck() {
						t.Fatal("the check passes")
					}
				}
			})
		})
	}
}
