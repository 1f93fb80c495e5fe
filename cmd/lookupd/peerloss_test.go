package main

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

func TestNSQDStaysWhileItsPeerIsAway(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		lost, rest := c.leader()
		n, changer := c.startNSQD("nsqd", lost), c.newNSQD("changer", lost)
		changer.Create("kept", "")
		changer.Create("doomed", "")
		changer.Start()
		awaitProducers(c.peers, "kept", changer.ID())
		first := rest[0].awaitSession(n.ID(), "open", lost)
		stopLookups := c.watchLookups(rest, 200*time.Millisecond, testTopic, n.ID())
		stopKept := c.watchLookups(rest, time.Second, "kept", changer.ID())
		stopDoomed := c.watchLookups(rest, time.Second, "doomed", changer.ID())

		lost.kill()
		sinceKill := startStopwatch(t)
		changer.Delete("doomed", "")
		orphan := rest[0].awaitSession(n.ID(), "orphan", lost)
		if orphan.ID != first.ID || orphan.EndsInSeconds == nil {
			t.Errorf("the orphan is %+v, and the session was %+v", orphan, first)
		}
		sinceKill.sleepUntil(20 * time.Second)
		stopKept(10)
		stopDoomed(10)
		// A twin supersedes the orphan at its address, so "kept" returns only when changer reconnects.
		twin := c.dialRaw(c.Host("twin"), rest[0])
		if err := twin.conn.Identify("changer", "twin", "1.3.0", changer.Info.TCPPort, 1); err != nil {
			t.Fatal(err)
		}
		twin.expect("OK", "REGISTER elsewhere")
		lost.start()
		pollFor(t, time.Minute, func() error {
			if s := rest[0].awaitSession(n.ID(), "open", lost); s.ID == first.ID {
				return fmt.Errorf("%s is still the first session", s.ID)
			}
			return nil
		})
		awaitProducers(c.peers, "kept", changer.ID())
		awaitProducers(c.peers, "doomed")
		wantProducers(c.peers, "elsewhere", changer.ID())
		wantProducers(c.peers, testTopic, n.ID())
		wantNodes(c.peers, map[registry.ProducerID][]string{n.ID(): {testTopic}, changer.ID(): {"elsewhere", "kept"}})
		stopLookups(50)
	})
}

func TestNewLeaderRestartsTheTimeoutOfAnOrphan(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		old, followers := c.leader()
		lost, next, rest := followers[0], followers[1], c.othersThan(followers[0])
		n := c.startNSQD("nsqd", lost)
		stopLookups := c.watchLookups(rest, 5*time.Second, testTopic, n.ID())
		lost.kill()
		next.awaitSession(n.ID(), "orphan", lost)
		time.Sleep(15 * time.Second)

		old.must(http.MethodPost, api.PathLeaderTransfer+"?to="+next.name, "")
		sinceTransfer := startStopwatch(t)
		next.awaitSession(n.ID(), "orphan", lost)
		sinceTransfer.sleepUntil(299 * time.Second)
		stopLookups(50)
		wantProducers(rest, testTopic, n.ID())
		sinceTransfer.sleepUntil(305 * time.Second)
		wantProducers(rest, testTopic)
		wantNodes(rest, nil)
	})
}

// One nsqd has all peers, and each of the others has only one.
func TestLiveNSQDsStayThroughRestartsOfLeaders(t *testing.T) {
	for name, end := range map[string]func(*testPeer){"stopped": (*testPeer).stop, "killed": (*testPeer).kill} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(t *testing.T, c *testCluster) {
				ids := []registry.ProducerID{c.startNSQD("shared").ID()}
				for _, p := range c.peers {
					ids = append(ids, c.startNSQD("nsqd-"+p.name, p).ID())
				}
				stopLookups := c.watchLookups(c.peers, 50*time.Millisecond, testTopic, ids...)
				for range 6 {
					leader, _ := c.leader()
					term := leader.status().Term
					end(leader)
					leader.start()
					await(t, "a later term has begun", func() bool { return leader.status().Term > term })
					awaitProducers(c.peers, testTopic, ids...)
				}
				stopLookups(1)
				awaitSameState(c.peers)
			})
		})
	}
}

// nodeID returns the ID that a healthy peer reports for itself.
func (p *testPeer) nodeID() (id registry.NodeID) {
	p.t.Helper()
	await(p.t, p.name+" is among its own peers", func() bool {
		return slices.ContainsFunc(p.status().Peers, func(peer api.PeerStatus) bool {
			id = peer.ID
			return peer.Name == p.name && peer.Health == api.HealthOK
		})
	})
	return id
}

func (p *testPeer) awaitReady() {
	p.t.Helper()
	await(p.t, p.name+" is ready", func() bool {
		return p.request(http.MethodGet, api.PathReadyz, "").status == http.StatusOK
	})
}

func TestAllPeersKilledAndRestarted(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.startNSQD("nsqd", c.peers[0])
		c.peers[1].must(http.MethodPost, "/channel/create?topic="+testTopic+"&channel=archive", "")
		c.peers[2].must(http.MethodPost, "/topic/create?topic=empty", "")
		remoteAddress := regexp.MustCompile(`"remote_address":"[^"]*"`) // This changes when the nsqd reconnects.
		paths := []string{"/topics", "/channels?topic=orders", "/lookup?topic=orders", "/lookup?topic=empty"}
		describe := func(p *testPeer) string {
			var all strings.Builder
			for _, path := range paths {
				all.WriteString(remoteAddress.ReplaceAllString(p.must(http.MethodGet, path, ""), ""))
			}
			return all.String() + string(p.nodeID())
		}
		want := map[*testPeer]string{}
		for _, p := range c.peers {
			want[p] = describe(p)
		}

		// The nsqd cannot return to other ports, so its listing comes from the disks alone.
		otherPorts := []string{
			"-tcp-address=0.0.0.0:5160", "-peer-address=0.0.0.0:5162", "-gossip-address=0.0.0.0:5163",
			"-join=a:5163,b:5163,c:5163", "-bootstrap-expect=3",
		}
		for _, flags := range [][]string{c.peers[0].flags, otherPorts} {
			for _, p := range c.peers {
				p.kill()
			}
			for _, p := range c.peers {
				p.flags = flags
				p.start()
			}
			for _, p := range c.peers {
				p.awaitReady()
				if got := describe(p); got != want[p] {
					t.Errorf("with %q, %s responds with\n%s\nwant\n%s", flags, p.name, got, want[p])
				}
			}
		}
	})
}

// loseQuorum kills all peers but the first, and returns that once it has no leader.
func (c *testCluster) loseQuorum() *testPeer {
	c.t.Helper()
	for _, p := range c.peers[1:] {
		p.kill()
	}
	await(c.t, "the last peer has no leader", func() bool { return c.peers[0].status().Leader == "" })
	return c.peers[0]
}

func TestPeerWithoutQuorumRefusesLookupsAndKeepsConnections(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		conn := c.connectRaw("nsqd", c.peers[0], "REGISTER orders")
		last := c.loseQuorum()
		for path, want := range map[string]int{
			"/lookup?topic=orders":                   http.StatusServiceUnavailable,
			"/topics":                                http.StatusServiceUnavailable,
			"/lookup?topic=orders&consistency=stale": http.StatusOK,
			"/channels?topic=orders":                 http.StatusOK, // nsqd cannot request stale data.
		} {
			started := time.Now()
			got := last.request(http.MethodGet, path, "")
			isMarked := got.header.Get("X-Lookupd-Stale-Ms") != ""
			if want != http.StatusOK {
				isMarked = got.header.Get("X-Lookupd-Error") == "NO_QUORUM" && got.header.Get("Retry-After") != ""
			}
			if took := time.Since(started); got.status != want || !isMarked || took > time.Second {
				t.Errorf("GET %s gets %+v after %v, want %d and its headers within a second", path, got, took, want)
			}
		}
		conn.expect("E_UNAVAILABLE", "REGISTER late")
		conn.expect("OK", "PING")
		c.peers[1].start()
		awaitProducers(c.peers[:2], "late", conn.id)
		conn.expect("OK", "REGISTER later")
	})
}
