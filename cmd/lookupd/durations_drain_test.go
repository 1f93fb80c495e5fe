package main

import (
	"net/http"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqdtest"
)

// These tests follow docs/drain.md.

func (p *testPeer) startDrain(n *nsqdtest.NSQD) {
	p.t.Helper()
	p.must(http.MethodPut, api.PathNSQDs+"/"+string(n.ID())+"?drain=true", "")
}

func TestDrainWaits78SecondsForTheConsumersOfAStartedNSQD(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		started := startStopwatch(t)
		p, n := c.peers[0], c.startNSQD("nsqd")
		p.startDrain(n)
		started.expect(78*time.Second, 85*time.Second, "lookups omit the nsqd", p.omits(n))
	})
}

func TestDrainNeedsTwoPolls5SecondsApartAndEndsWithin10(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		p, n := c.peers[0], c.startNSQD("nsqd")
		n.Publish(testTopic)
		p.startDrain(n)
		time.Sleep(90 * time.Second)
		n.Subscribe(testTopic, testChannel)
		startStopwatch(t).expect(5*time.Second, 11*time.Second, "lookups omit the empty nsqd", p.omits(n))

		n.Create(testTopic, "unread")
		n.Publish(testTopic)
		startStopwatch(t).expectBy(10*time.Second, "lookups list the nsqd again", not(p.omits(n)))
	})
}
