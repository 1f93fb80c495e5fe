package cluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
)

// wait polls until a peer's status says so; the peer must have no cluster.
func (p *testPeer) waitsFor(say string) {
	p.t.Helper()
	testutil.Eventually(p.t, func() error {
		if s := p.status(); p.ClusterID() != "" || !strings.Contains(s.Sentence, say) {
			return errors.New(p.ClusterID() + s.Sentence)
		}
		return nil
	})
}

// TestNewPeersWaitUnlessBootstrapExpectIsMet: no cluster comes into being, and what is wrong is
// named, until it is put right.
func TestNewPeersWaitUnlessBootstrapExpectIsMet(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change func(*cluster.Config, *testPeer) // of the second peer
		say    string
	}{
		"C7 too few": {
			func(c *cluster.Config, _ *testPeer) { c.BootstrapExpect = 3 }, "found 2 of 3 expected peers: a, b",
		},
		"C7 unequal numbers": {
			func(c *cluster.Config, _ *testPeer) { c.BootstrapExpect = 5 },
			"found 1 of 3 expected peers: a; b has -bootstrap-expect=5",
		},
	} {
		runInBubble(t, name, func(t *testing.T, nw *memnet.Network) {
			a := startPeer(t, nw, "a", func(c *cluster.Config) { c.BootstrapExpect = 3 })
			b := startPeer(t, nw, "b", func(c *cluster.Config) {
				c.Join = []string{a.GossipAddr()}
				test.change(c, a)
			})
			a.waitsFor(test.say)
			if b.cfg.BootstrapExpect != 3 {
				b.stop()
				b.cfg.BootstrapExpect = 3
				b.start()
			}
			c := startPeer(t, nw, "c", func(c *cluster.Config) {
				c.BootstrapExpect, c.Join = 3, []string{a.GossipAddr()}
			})
			for _, p := range []*testPeer{a, b, c} {
				p.waitReady()
			}
			if a.ClusterID() == "" || a.ClusterID() != b.ClusterID() || a.ClusterID() != c.ClusterID() {
				t.Fatalf("cluster ids %q %q %q", a.ClusterID(), b.ClusterID(), c.ClusterID())
			}
		})
	}
}

// TestDuplicateNamesOrAddressesPreventBootstrap: two peers cannot found a cluster.
func TestDuplicateNamesOrAddressesPreventBootstrap(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		name   string // of the second peer
		change func(*cluster.Config, *testPeer)
		say    string
	}{
		"C6 duplicate names": {"a", func(*cluster.Config, *testPeer) {}, "two peers are named a"},
		"C6 duplicate addresses": {
			"b", func(c *cluster.Config, a *testPeer) { c.PeerAdvertise = a.PeerAddr() }, "waiting for b",
		},
	} {
		runInBubble(t, name, func(t *testing.T, nw *memnet.Network) {
			a := startPeer(t, nw, "a", func(c *cluster.Config) { c.BootstrapExpect = 2 })
			b := startPeer(t, nw, test.name, func(c *cluster.Config) {
				c.BootstrapExpect, c.Join = 2, []string{a.GossipAddr()}
				test.change(c, a)
			})
			founder := a // the one of lower id
			if b.ID() < a.ID() {
				founder = b
			}
			founder.waitsFor(test.say)
			if a.ClusterID() != "" || b.ClusterID() != "" {
				t.Errorf("clusters %q and %q", a.ClusterID(), b.ClusterID())
			}
		})
	}
}

// TestALivingClusterIsJoined: a peer that has -join creates no cluster beside a living one,
// whatever else it is told, nor while it cannot know whether there is one.
func TestALivingClusterIsJoined(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		gone := startPeer(t, nw, "gone", func(c *cluster.Config) { c.BootstrapExpect = 1 })
		at := gone.GossipAddr()
		gone.stop()
		p := startPeer(t, nw, "p", func(c *cluster.Config) { c.BootstrapExpect, c.Join = 1, []string{at} })
		p.waitsFor("no member of a cluster answers at -join=" + at +
			"; to create a cluster with this peer, start it without -join; " + at + ": connection refused")
		gone.cfg.GossipAddress = at
		gone.start()
		p.waitReady()
		if p.ClusterID() != gone.ClusterID() {
			t.Errorf("clusters %s and %s", p.ClusterID(), gone.ClusterID())
		}
	})
}

// TestAPeerThatJoinsItself has nobody to wait for, unless -join leads elsewhere as well.
func TestAPeerThatJoinsItself(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		byName    bool
		elsewhere string
	}{
		"by address":            {},
		"by name":               {byName: true},
		"and another":           {elsewhere: "other:4163"},
		"and a name not in DNS": {elsewhere: "not..known"},
	} {
		runInBubble(t, name, func(t *testing.T, nw *memnet.Network) {
			other := startPeer(t, nw, "other", fixedPorts)
			other.stop()
			p := startPeer(t, nw, "p", func(c *cluster.Config) {
				fixedPorts(c)
				c.BootstrapExpect, c.Join = 1, []string{c.GossipAddress}
				if test.byName {
					c.Join = []string{"p:4163"}
				}
				if test.elsewhere != "" {
					c.Join = append(c.Join, test.elsewhere)
				}
			})
			if test.elsewhere == "" {
				p.waitReady()
				return
			}
			p.waitsFor("; " + test.elsewhere + ": ")
			if test.elsewhere == "other:4163" {
				other.start()
				p.waitJoined(other)
			}
		})
	}
}

// TestMoreFreshPeersThanFound: three of five create the cluster, the others join it.
func TestMoreFreshPeersThanFound(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		at := gossipAddress(nw, "e") // All meet at once when the last peer starts.
		var peers []*testPeer
		for _, name := range []string{"a", "b", "c", "d", "e"} {
			peers = append(peers, startPeer(t, nw, name, func(c *cluster.Config) {
				c.BootstrapExpect, c.Join = 3, []string{at}
				if name == "e" {
					c.GossipAddress = at
				}
			}))
		}
		for _, p := range peers {
			p.waitReady()
			if p.ClusterID() != peers[0].ClusterID() {
				t.Errorf("clusters %s and %s", p.ClusterID(), peers[0].ClusterID())
			}
		}
	})
}

// TestAnAgreementSurvivesARestart: the founder may have created a cluster that counts on
// this peer, so while it does not answer the peer takes part in no other.
func TestAnAgreementSurvivesARestart(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		living := startPeer(t, nw, "a", func(c *cluster.Config) { c.BootstrapExpect = 1 })
		// Of the same name, and so refused: it has seen the cluster and is no member.
		p := startPeer(t, nw, "a", func(c *cluster.Config) { c.Join = []string{living.GossipAddr()} })
		p.waitsFor("another peer has this name")
		testutil.Eventually(t, func() error {
			peers := living.status().Peers
			if !slices.ContainsFunc(peers, func(s api.PeerStatus) bool {
				return s.ID == p.ID() && s.Role == api.RoleJoining && strings.Contains(s.Error, "another -node-name")
			}) {
				return fmt.Errorf("%+v", peers)
			}
			return nil
		})
		living.stop()
		p.stop()
		p.cfg.Join = nil // alone it would create a cluster
		p.start()
		p.waitsFor("this peer agreed that a creates the cluster, but a does not answer")
	})
}

// TestPeersOfTwoClustersNoticeEachOther in the status, on both sides. Only who has the other in
// -join is not healthy: anybody can call a peer.
func TestPeersOfTwoClustersNoticeEachOther(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		a := startPeer(t, nw, "a", func(c *cluster.Config) { c.BootstrapExpect = 1 })
		b := startPeer(t, nw, "b", func(c *cluster.Config) { c.BootstrapExpect = 1 })
		a.waitReady()
		b.waitReady()
		b.stop()
		b.cfg.Join = []string{a.GossipAddr()}
		b.start()
		for p, other := range map[*testPeer]*testPeer{a: b, b: a} {
			state := api.StateHealthy
			if p == b {
				state = api.StateDegraded
			}
			testutil.Eventually(t, func() error {
				s := p.status()
				foreign := s.Peers[0].Foreign
				suffix := "Another cluster is in touch: " + other.cfg.Name + " at " + other.GossipAddr() + "."
				if len(foreign) != 1 || s.State != state || foreign[0].InJoin != (p == b) ||
					!strings.HasSuffix(s.Sentence, suffix) || foreign[0].ID != other.ID() ||
					foreign[0].ClusterID != other.ClusterID() || foreign[0].Address != other.GossipAddr() {
					return fmt.Errorf("%s %+v", s.Sentence, foreign)
				}
				return nil
			})
		}
	})
}

// TestGossipOnAName: memberlist would listen on all interfaces, without the key that those need.
func TestGossipOnAName(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		p := startPeer(t, nw, "a", func(c *cluster.Config) { c.GossipAddress = "localhost:0" })
		if at := p.GossipAddr(); !strings.HasPrefix(at, "127.0.0.1:") {
			t.Errorf("listens on %s", at)
		}
	})
}

// TestBootstrapExpectIgnoredAfterJoin: a peer of a cluster founds no other one.
func TestBootstrapExpectIgnoredAfterJoin(t *testing.T) {
	t.Parallel()
	runInBubble(t, "C7 bootstrap-expect with state", func(t *testing.T, nw *memnet.Network) {
		var log lockedBuffer
		p := startPeer(t, nw, "a", nil)
		p.waitReady()
		was := p.ClusterID()
		p.stop()
		p.cfg.BootstrapExpect, p.cfg.Logger = 3, slog.New(slog.NewTextHandler(&log, nil))
		p.start()
		p.waitReady()
		if p.ClusterID() != was {
			t.Errorf("cluster %s became %s", was, p.ClusterID())
		}
		// The checks still use the flag, so nothing may suggest that it can be removed.
		if strings.Contains(log.String(), "has no effect") {
			t.Errorf("the log says that the flag has no effect:\n%s", log.String())
		}
	})
}

// lockedBuffer is a log that a test reads while it is written.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}
