package main

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

func TestProducerThroughTwoPeersIsTheUnion(t *testing.T) {
	runCluster(t, 3, func(_ *testing.T, c *testCluster) {
		one := c.connectRaw("nsqd", c.peers[0], "REGISTER a", "REGISTER both ch")
		two := c.connectRaw("nsqd", c.peers[1], "REGISTER b", "REGISTER both ch")
		for _, topic := range []string{"a", "b", "both"} {
			wantProducers(c.peers, topic, one.id)
		}
		one.close()
		awaitProducers(c.peers, "a")
		wantProducers(c.peers, "b", one.id)
		wantProducers(c.peers, "both", one.id)
		wantNodes(c.peers, map[registry.ProducerID][]string{one.id: {"b", "both"}})
		two.close()
		for _, topic := range []string{"a", "b", "both"} {
			awaitProducers(c.peers, topic)
		}
	})
}

func TestProducersReportSessionStates(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		owner, followers := c.leader()
		lost, other, rest := followers[0], followers[1], c.othersThan(followers[0])
		open := c.connectRaw("open", owner, "REGISTER t").keepAlive()
		silent, orphan := c.connectRaw("silent", owner, "REGISTER t"), c.connectRaw("orphan", lost, "REGISTER t")
		wantProducers(c.peers, "t", open.id, silent.id, orphan.id)
		s := owner.awaitSession(open.id, "open", owner)
		if s.LastPing == nil || *s.LastPing > 15 || s.EndsInSeconds != nil {
			t.Errorf("its owner reports an open session as %+v", s)
		}
		if s := other.awaitSession(open.id, "open", owner); s.LastPing != nil {
			t.Errorf("another peer reports an open session as %+v", s)
		}

		lost.kill()
		sinceKill := startStopwatch(t)
		for elapsed := 60.0; elapsed < 300; elapsed += 59 {
			sinceKill.sleepUntil(time.Duration(elapsed) * time.Second)
			for _, p := range rest {
				left := p.awaitSession(orphan.id, "orphan", lost).EndsInSeconds
				if left == nil || *left < 299-elapsed || *left > 305-elapsed {
					t.Fatalf("after %v s, %s has %s", elapsed, p.name, p.must(http.MethodGet, api.PathProducers, ""))
				}
			}
		}
		sinceKill.expect(299*time.Second, 305*time.Second, "the orphan has ended", func() bool {
			return len(other.sessionsOf(orphan.id)) == 0
		})

		other.awaitSession(silent.id, "suspended", owner)
		wantProducers(rest, "t", open.id)
		wantNodes(rest, map[registry.ProducerID][]string{open.id: {"t"}})
		silent.expect("OK", "PING")
		awaitProducers(rest, "t", open.id, silent.id)
		other.awaitSession(silent.id, "open", owner)
	})
}

// An nsqd's initial registration ends after 1.5 s without a REGISTER, unless it sends PING or UNREGISTER first.
func TestWhatIsNotDeclaredAgainIsSwept(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		restarted, other := c.peers[0], c.peers[1]
		id := c.connectRaw("nsqd", restarted,
			"REGISTER kept", "REGISTER kept gone", "REGISTER both", "REGISTER doomed", "REGISTER doomed ch").id
		restarted.kill()
		restarted.start()
		restarted.awaitReady()
		c.connectRaw("nsqd", other, "REGISTER elsewhere", "REGISTER both")

		sinceIdentify := startStopwatch(t)
		c.connectRaw("nsqd", restarted, "REGISTER kept")
		sinceIdentify.sleepUntil(1400 * time.Millisecond)
		wantProducers(c.peers, "doomed", id)
		sinceIdentify.sleepUntil(3 * time.Second)
		wantProducers(c.peers, "doomed")
		for _, topic := range []string{"kept", "both", "elsewhere"} {
			wantProducers(c.peers, topic, id)
		}
		wantNodes(c.peers, map[registry.ProducerID][]string{id: {"both", "elsewhere", "kept"}})
	})
}

func TestTombstoneEndsOnEveryPeer(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		conn := c.connectRaw("nsqd", c.peers[0], "REGISTER a")
		c.peers[1].must(http.MethodPost, "/topic/tombstone?topic=a&node=nsqd:4151", "")
		sinceTombstone := startStopwatch(t)
		wantProducers(c.peers, "a")
		sinceTombstone.sleepUntil(44 * time.Second)
		wantProducers(c.peers, "a")
		sinceTombstone.sleepUntil(47 * time.Second)
		wantProducers(c.peers, "a", conn.id)
		for _, p := range c.peers {
			if nodes := p.nodes(); len(nodes) != 1 || len(nodes[0].Tombstones) != 1 || nodes[0].Tombstones[0] {
				t.Errorf("%s has the nodes %+v, want no tombstone", p.name, nodes)
			}
		}
	})
}

// A script is not verified, and therefore waits for each commit.
func TestOKMeansVisibleOnEveryPeer(t *testing.T) {
	runCluster(t, 3, func(_ *testing.T, c *testCluster) {
		_, followers := c.leader()
		conn := c.connectRaw("script", followers[0])
		followers[0].awaitRule("verified", api.LevelOK, string(conn.id))
		for i := range 100 {
			topic := fmt.Sprint("topic", i)
			conn.expect("OK", "REGISTER "+topic)
			wantProducers(c.peers, topic, conn.id)
		}
	})
}

// Only the commit finds this limit, so nsqd gets no error.
func TestCheckReportsLimitAfterAccepted(t *testing.T) {
	runCluster(t, 1, func(_ *testing.T, c *testCluster) {
		const maxChannels = 5 // This limit for one topic follows from -max-registrations.
		p, n := c.peers[0], c.startNSQD("nsqd")
		for i := range maxChannels + 1 {
			n.Create(testTopic, fmt.Sprint("c", i))
		}
		p.awaitRule("limits", api.LevelWarn, "cannot commit 2 registrations, because a limit is reached")
		n.Delete(testTopic, "")
		p.awaitRule("limits", api.LevelOK, "no limit")
	}, "-max-registrations=1000")
}

// go-nsq looks a topic up right after its deletion, and creates it again on an nsqd that the response names. The peers
// pace these UNREGISTERs, and the nsqd is listed until the last of them has committed its own.
func TestLookupOmitsTheNSQDThatHasJustDeletedTheTopic(t *testing.T) {
	runCluster(t, 3, func(_ *testing.T, c *testCluster) {
		const topics = 24
		n := c.newNSQD("nsqd")
		for i := range topics {
			n.Create(fmt.Sprint("topic", i), "")
		}
		n.Start()
		time.Sleep(5 * time.Second)
		for i := range topics {
			topic := fmt.Sprint("topic", i)
			wantProducers(c.peers[:1], topic, n.ID())
			n.Delete(topic, "")
			time.Sleep(time.Millisecond) // The command reaches all peers, one after the other.
			wantProducers(c.peers[i%3:][:1], topic)
		}
	})
}
