package main

import (
	"net/http"
	"testing"
	"time"
)

// These tests follow the table "nsqd liveness" in docs/concepts.md.

func TestNSQDThatLosesItsHostIsOmittedAfter30Seconds(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.startNSQD("nsqd")
		c.Cut(n.Host)
		startStopwatch(t).expect(29*time.Second, 31*time.Second, "lookups omit the nsqd", c.peers[0].omits(n))
	})
}

func TestSilentNSQDIsOmittedAfter300SecondsUntilItsNextCommand(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		p, n := c.peers[0], c.startNSQD("nsqd")
		thaw := n.Freeze()
		startStopwatch(t).expect(299*time.Second, 302*time.Second, "lookups omit the nsqd", p.omits(n))
		thaw()
		startStopwatch(t).expectBy(time.Second, "lookups list the nsqd again", func() bool { return p.lists(n) })
	})
}

func TestNSQDOutlastsItsOnlyPeerBy300Seconds(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, followers := c.leader()
		lost := followers[0]
		alone, shared := c.startNSQD("alone", lost), c.startNSQD("shared")
		c.Cut(lost.Host, alone.Host)
		startStopwatch(t).expect(299*time.Second, 305*time.Second, "lookups omit the nsqd", leader.omits(alone))
		if !leader.lists(shared) {
			t.Error("lookups omit an nsqd that has other peers")
		}
		got := lost.request(http.MethodGet, "/lookup?topic="+testTopic, "")
		if got.status != http.StatusServiceUnavailable {
			t.Errorf("the peer that is cut off responds with %d", got.status)
		}
		c.Heal()
		startStopwatch(t).expectBy(30*time.Second, "the nsqd is back", func() bool { return leader.lists(alone) })
	})
}

func TestNSQDIsOmitted45SecondsAfterItsOnlyPeerHasReturned(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, followers := c.leader()
		restarted := followers[0]
		gone, running := c.startNSQD("gone", restarted), c.startNSQD("running", restarted)
		restarted.kill()
		gone.Stop()
		time.Sleep(time.Minute)
		restarted.start()
		startStopwatch(t).expect(44*time.Second, 48*time.Second, "lookups omit the nsqd", leader.omits(gone))
		if !leader.lists(running) {
			t.Error("lookups omit the nsqd that has reconnected")
		}
	})
}
