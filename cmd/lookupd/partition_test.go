package main

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

// connectFleet opens connections to a peer that have testTopic and "withdrawn". Their hosts also connect to a second
// peer, because a peer without a quorum evicts an nsqd that has no other one.
func (c *testCluster) connectFleet(p, second *testPeer) (conns []*rawConn, ids []registry.ProducerID) {
	for i := range 5 {
		name := fmt.Sprint("raw-", p.name, i)
		c.connectRaw(name, second).keepAlive()
		conn := c.connectRaw(name, p, "REGISTER "+testTopic, "REGISTER withdrawn").keepAlive()
		conns, ids = append(conns, conn), append(ids, conn.id)
	}
	return conns, ids
}

// Of five peers, the leader and a follower are cut off, each from all others, until their sessions have expired. Their
// clients still reach them.
func TestPartitionKeepsConnections(t *testing.T) {
	runCluster(t, 5, func(t *testing.T, c *testCluster) {
		leader, followers := c.leader()
		follower, majority := followers[0], followers[1:]
		_, safe := c.connectFleet(majority[0], majority[1])
		atLeader, leaderIDs := c.connectFleet(leader, follower)
		atFollower, followerIDs := c.connectFleet(follower, leader)
		conns, cutOff := slices.Concat(atLeader, atFollower), slices.Concat(leaderIDs, followerIDs)
		nsqds := map[*testPeer]registry.ProducerID{}
		for _, p := range []*testPeer{leader, follower, majority[0]} {
			nsqds[p] = c.startNSQD("nsqd-"+p.name, p).ID()
		}
		all := slices.Concat(safe, cutOff, []registry.ProducerID{nsqds[leader], nsqds[follower], nsqds[majority[0]]})
		stopLookups := c.watchLookups(majority, 13*time.Second, testTopic, all...)

		c.cutFromPeers(leader)
		c.cutFromPeers(follower)
		sinceCut := startStopwatch(t)
		var commands sync.WaitGroup
		for _, conn := range conns {
			commands.Go(func() { conn.expect("E_UNAVAILABLE", "REGISTER declared", "UNREGISTER withdrawn") })
		}
		commands.Wait()
		sinceCut.sleepUntil(299 * time.Second)
		stopLookups(20)
		wantProducers(majority, testTopic, all...)
		sinceCut.sleepUntil(310 * time.Second)
		wantProducers(majority, testTopic, append(slices.Clone(safe), nsqds[majority[0]])...)

		c.Heal()
		pollFor(t, 2*time.Second, func() error {
			for _, conn := range conns { // A peer restores the names of a connection only after a sign of life.
				conn.expect("OK", "PING")
			}
			return cmp.Or(checkProducers(majority, "declared", cutOff...),
				checkProducers(majority, "withdrawn", safe...))
		})
		// The evicted nsqds reconnect with their second PING. The raw connections are still the first ones.
		pollFor(t, 32*time.Second, func() error { return checkProducers(c.peers, testTopic, all...) })
		for _, conn := range conns {
			conn.expect("OK", "PING")
			await(t, string(conn.id)+" has two open sessions", func() bool {
				s := majority[1].sessionsOf(conn.id)
				return len(s) == 2 && s[0].State == "open" && s[1].State == "open"
			})
		}
		majority[1].awaitSession(nsqds[leader], "open", leader)
		majority[1].awaitSession(nsqds[follower], "open", follower)
		awaitSameState(c.peers)
	})
}

// A firewall between two followers hurts nobody until one of them is to lead, so the check must report it.
func TestCheckFindsPeersThatHearOneWay(t *testing.T) {
	runCluster(t, 3, func(_ *testing.T, c *testCluster) {
		leader, followers := c.leader()
		blocked, target := followers[0], followers[1]
		c.CutPort(target.Host, peerPort, blocked.Host)
		leader.awaitCheckText(fmt.Sprintf("%s reaches %s, which does not reach it", target.name, blocked.name),
			"Degraded. 3 of 3 peers up; one more failure stops the cluster")
		c.Heal()
		leader.awaitRule("hearing", api.LevelOK, "")
		leader.awaitCheckText("Healthy. 3 of 3 peers up")
	})
}

const peerPort = 4162

// direction is a direction between two of three peers. Peer 0 is the first leader.
type direction struct{ from, to int }

// directionSets returns all sets of directions, up to swapping the two followers. These 36 sets are the 16 directed
// graphs on three peers, with each peer as the first leader.
func directionSets() (all [][]direction) {
	directions := []direction{{0, 1}, {1, 0}, {1, 2}, {0, 2}, {2, 0}, {2, 1}} // The halves mirror each other.
	for set := range 1 << len(directions) {
		if set>>3 > set&7 {
			continue
		}
		var blocked []direction
		for i, d := range directions {
			if set&(1<<i) != 0 {
				blocked = append(blocked, d)
			}
		}
		all = append(all, blocked)
	}
	return all
}

func TestMajorityServesIfTwoPeersCanDialEachOther(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		for i, blocked := range directionSets() {
			pollFor(t, time.Minute, func() error { return checkReportsMatchLookups(c.peers, 3) })
			leader, followers := c.leader()
			peers := append([]*testPeer{leader}, followers...)
			t.Logf("at %v, %s leads %s and %s, and %v are blocked",
				time.Now(), leader.name, followers[0].name, followers[1].name, blocked)
			for _, d := range blocked {
				c.CutPort(peers[d.to].Host, peerPort, peers[d.from].Host)
			}
			want := 0
			if slices.ContainsFunc([]direction{{0, 1}, {0, 2}, {1, 2}}, func(d direction) bool {
				return !slices.Contains(blocked, d) && !slices.Contains(blocked, direction{d.to, d.from})
			}) {
				want = 2
				// A new topic shows that entries are replicated, which lookups of an idle cluster do not need.
				pollFor(t, 10*time.Second, func() error {
					wrote := succeeding(peers, http.MethodPost, fmt.Sprint("/topic/create?topic=t", i))
					if read := succeeding(wrote, http.MethodGet, api.PathTopics); len(read) < want {
						return fmt.Errorf("%d peers write, and %d of them read", len(wrote), len(read))
					}
					return nil
				})
			}
			pollFor(t, time.Minute, func() error { return checkReportsMatchLookups(peers, want) })
			c.Heal()
		}
	})
}

// succeeding sends a request to all peers at once, and returns those that respond with 200 within a second.
func succeeding(peers []*testPeer, method, path string) []*testPeer {
	succeeded := make([]*testPeer, len(peers))
	var requests sync.WaitGroup
	for i, p := range peers {
		requests.Go(func() {
			if status, _ := p.tryRequest(p.Host, method, path); status == http.StatusOK {
				succeeded[i] = p
			}
		})
	}
	requests.Wait()
	return slices.DeleteFunc(succeeded, func(p *testPeer) bool { return p == nil })
}

// checkReportsMatchLookups returns an error unless at least want peers serve lookups, and the /readyz, status and check
// of each peer agree with that.
func checkReportsMatchLookups(peers []*testPeer, want int) error {
	serving := succeeding(peers, http.MethodGet, api.PathTopics)
	if len(serving) < want {
		return fmt.Errorf("%d peers serve, want %d", len(serving), want)
	}
	if ready := succeeding(peers, http.MethodGet, api.PathReadyz); !slices.Equal(ready, serving) {
		return fmt.Errorf("/readyz of %d peers passes, but %d serve", len(ready), len(serving))
	}
	for _, p := range peers {
		s := p.status()
		for _, peer := range s.Peers {
			serves := slices.ContainsFunc(serving, func(q *testPeer) bool { return q.name == peer.Name })
			// A peer that p cannot dial may serve although p reports it as down.
			if peer.Health != api.HealthDown && (peer.Serving == nil || *peer.Serving != serves) {
				return fmt.Errorf("%s does not report serving = %v for %s", p.name, serves, peer.Name)
			}
		}
		isImpaired := len(serving) < len(s.Peers)
		if isImpaired && (s.State == api.StateHealthy || s.Tolerance > 0) ||
			slices.Contains(serving, p) == (s.State == api.StateNoQuorum) {
			return fmt.Errorf("%d peers serve, and %s says: %s", len(serving), p.name, s.Sentence)
		}
		findings := fetch[api.Check](p, api.PathCheck).Findings
		if isImpaired && !slices.ContainsFunc(findings, func(f api.Finding) bool {
			return (f.Rule == "quorum" || f.Rule == "peers") && (f.Level == api.LevelWarn || f.Level == api.LevelCrit)
		}) {
			return fmt.Errorf("%d peers serve, and the check of %s finds %+v", len(serving), p.name, findings)
		}
	}
	return nil
}
