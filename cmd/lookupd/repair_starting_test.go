package main

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// wantBacklogForOwnChannel requires that the backlog of testTopic still waits for a channel of this nsqd alone. The
// nsqd must be starting.
func (n *tappedNSQD) wantBacklogForOwnChannel(p *testPeer) {
	n.t.Helper()
	// The leader would repair testTopic no later than a topic that appears now.
	p.createChannels("tracer")
	n.publishBacklog("tracer")
	n.awaitRepaired("tracer")
	time.Sleep(quietTime)
	n.Create(testTopic, "ours")
	n.wantTopic(testTopic, withBacklog(false, "ours"))
}

// nsqlookupd never connects to an nsqd, so a firewall may drop that. A consumer that missed the nsqd would poll again
// after a minute, when another channel has taken the messages.
func TestFirstLookupFindsAStartingNSQDBehindAFirewall(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		p, n := c.peers[0], c.newTappedNSQD("nsqd")
		p.createChannels(testTopic)
		c.CutPort(n.Host, uint16(n.Info.HTTPPort), p.Host)
		n.publishBacklog(testTopic)
		n.Start()
		// This route also shows an nsqd that a repair hides.
		await(t, "the nsqd has registered the topic", func() bool {
			return strings.Contains(p.must(http.MethodGet, "/v1/topics/"+testTopic, ""), string(n.ID()))
		})
		started := time.Now()
		wantProducers(c.peers, testTopic, n.ID())
		if took := time.Since(started); took > time.Second {
			t.Errorf("the lookup has taken %v", took)
		}
	})
}

func TestStartingNSQDGetsNoChannelIfTheRepairIsOff(t *testing.T) {
	runCluster(t, 1, func(_ *testing.T, c *testCluster) {
		c.peers[0].createChannels(testTopic)
		n := c.newTappedNSQD("nsqd")
		n.Start()
		n.publishBacklog(testTopic)
		awaitProducers(c.peers, testTopic, n.ID())
		n.wantNoRequest("topic=") // The leader reads the topic only later.
		time.Sleep(quietTime)
		n.wantTopic(testTopic, withBacklog(false))
		n.wantNoRequest(http.MethodPost)
	}, "-repair-starting-nsqds=false")
}

// The backlog may be meant for a channel of this host alone, whether or not the peers have seen the earlier process.
func TestRestartedNSQDKeepsItsBacklog(t *testing.T) {
	for _, wasConnected := range []bool{true, false} {
		t.Run(fmt.Sprint("connected before: ", wasConnected), func(t *testing.T) {
			runCluster(t, 1, func(_ *testing.T, c *testCluster) {
				p, n := c.peers[0], c.newTappedNSQD("nsqd")
				n.publishBacklog(testTopic)
				if wasConnected {
					n.Start()
					awaitProducers(c.peers, testTopic, n.ID())
				}
				n.Stop()
				p.createChannels(testTopic)
				awaitProducers(c.peers, testTopic)
				n.Start()
				awaitProducers(c.peers, testTopic, n.ID())
				n.wantBacklogForOwnChannel(p)
			})
		})
	}
}

func TestChannelCreatedInLookupdDoesNotSpread(t *testing.T) {
	runCluster(t, 1, func(_ *testing.T, c *testCluster) {
		n := c.newTappedNSQD("nsqd")
		n.Start()
		n.publishBacklog(testTopic)
		awaitProducers(c.peers, testTopic, n.ID())
		c.peers[0].createChannels(testTopic)
		n.wantBacklogForOwnChannel(c.peers[0])
	})
}
