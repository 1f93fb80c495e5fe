package main

import (
	"net/http"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
)

// These tests follow docs/availability.md and docs/differences.md.

const lookupPath = api.PathLookup + "?topic=" + testTopic

// timeRequest checks the status of a GET request, and how long its response takes.
func (p *testPeer) timeRequest(path string, status int, least, most time.Duration) {
	p.t.Helper()
	sent := time.Now()
	got := p.request(http.MethodGet, path, "")
	if took := time.Since(sent); got.status != status || took < least || took > most {
		p.t.Errorf("%s: status %d after %v, want %d after %v to %v", path, got.status, took, status, least, most)
	}
}

func TestLookupWaitsForTheSuccessorOfAKilledLeader(t *testing.T) {
	runCluster(t, 3, func(_ *testing.T, c *testCluster) {
		c.startNSQD("nsqd")
		leader, followers := c.leader()
		leader.kill()
		followers[0].timeRequest(lookupPath, http.StatusOK, 0, 100*time.Millisecond)
	})
}

func TestLeaderIsReplacedAfterHalfASecondOfSilence(t *testing.T) {
	runCluster(t, 3, func(_ *testing.T, c *testCluster) {
		c.startNSQD("nsqd")
		leader, followers := c.leader()
		c.Cut(leader.Host)
		followers[0].timeRequest(lookupPath, http.StatusOK, 300*time.Millisecond, 700*time.Millisecond)
	})
}

func TestRequestsFailWithinASecondWithoutAQuorum(t *testing.T) {
	runCluster(t, 2, func(_ *testing.T, c *testCluster) {
		p := c.peers[0]
		c.startNSQD("nsqd")
		index := p.request(http.MethodGet, lookupPath, "").header.Get(api.HeaderIndex)
		time.AfterFunc(10*time.Second, func() { c.Cut(p.Host) })
		longPoll := lookupPath + "&wait=1m&index=" + index
		p.timeRequest(longPoll, http.StatusServiceUnavailable, 10*time.Second, 15*time.Second)
		p.timeRequest(lookupPath, http.StatusServiceUnavailable, 0, time.Second)
		p.timeRequest(longPoll, http.StatusServiceUnavailable, 0, time.Second)
	})
}

func TestPeerWithoutAQuorumDisconnectsItsOwnNSQDsAfter30Seconds(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *testCluster) {
		p := c.peers[0]
		c.startNSQD("shared")
		c.startNSQD("alone", p)
		time.Sleep(12 * time.Second) // A peer disconnects an nsqd at its next command.
		c.CutLinks(p.Host, c.peers[1].Host)
		startStopwatch(t).expect(30*time.Second, 36*time.Second, "one nsqd is left", func() bool {
			return p.metric(`lookupd_connections{listener="tcp"}`) == 1
		})
	})
}

func TestFallbackResponseHonorsATombstoneFor45Seconds(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *testCluster) {
		p, n := c.peers[0], c.startNSQD("nsqd")
		p.must(http.MethodPost, api.PathTopicTombstone+"?topic="+testTopic+"&node="+n.Info.HTTPAddress(), "")
		c.peers[1].kill()
		startStopwatch(t).expect(44*time.Second, 49*time.Second, "lookups list the nsqd", not(p.omits(n)))
	}, "-on-no-quorum=stale")
}
