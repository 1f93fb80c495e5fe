package main

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
)

// These tests follow docs/protocol.md, docs/topics.md and docs/differences.md.

// listsChannel returns the condition that a lookup of testTopic has a channel.
func (p *testPeer) listsChannel(name string) func() bool {
	return func() bool { return slices.Contains(p.lookup(testTopic).Channels, name) }
}

func TestChannelIsCommittedWithin100MillisecondsOrASecondIfEphemeral(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		n, other := c.startNSQD("nsqd", c.peers[0]), c.peers[1]
		time.Sleep(time.Second)
		n.Create(testTopic, "durable")
		startStopwatch(t).expectBy(105*time.Millisecond, "the channel is listed", other.listsChannel("durable"))
		n.Create(testTopic, "tail#ephemeral")
		startStopwatch(t).expectBy(1005*time.Millisecond, "the channel is listed", other.listsChannel("tail#ephemeral"))
		n.Stop()
		startStopwatch(t).expectBy(105*time.Millisecond, "lookups omit the nsqd", other.omits(n))
	})
}

func TestTombstoneHidesAnNSQDFor45Seconds(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		p, n := c.peers[0], c.startNSQD("nsqd")
		p.must(http.MethodPost, api.PathTopicTombstone+"?topic="+testTopic+"&node="+n.Info.HTTPAddress(), "")
		startStopwatch(t).expect(44900*time.Millisecond, 46*time.Second, "lookups list the nsqd", not(p.omits(n)))
	})
}

func TestChannelThatAnotherPeerHasDeletedCanBeDeletedFor60Seconds(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		const query = "?topic=" + testTopic + "&channel=" + testChannel
		c.peers[0].must(http.MethodPost, api.PathChannelCreate+query, "")
		c.peers[0].must(http.MethodPost, api.PathChannelDelete+query, "")
		deleted := startStopwatch(t)
		deleted.sleepUntil(59 * time.Second)
		c.peers[1].must(http.MethodPost, api.PathChannelDelete+query, "")
		deleted.sleepUntil(61 * time.Second)
		got := c.peers[2].request(http.MethodPost, api.PathChannelDelete+query, "")
		if got.status != http.StatusNotFound {
			t.Errorf("after 61 s: %d %s", got.status, got.body)
		}
	})
}

func TestUndoneDeleteListsTheNSQDWithin30Seconds(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		p, n := c.peers[0], c.startNSQD("nsqd")
		time.Sleep(11 * time.Second) // The next PING then comes too soon to count.
		p.must(http.MethodPost, api.PathTopicDelete+"?topic="+testTopic, "")
		p.must(http.MethodPost, api.PathTopicCreate+"?relist=true&topic="+testTopic, "")
		startStopwatch(t).expect(5*time.Second, 30*time.Second, "lookups list the nsqd", not(p.omits(n)))
	})
}

func TestDeletedTopicIsLostOnlyIfItsNSQDLeavesWithin10Seconds(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		n := c.startNSQD("nsqd")
		n.Create("late", "")
		time.Sleep(time.Second)
		n.Delete(testTopic, "")
		time.Sleep(4 * time.Second)
		n.Delete("late", "")
		time.Sleep(8 * time.Second)
		n.Stop()
		time.Sleep(time.Minute)
		if lost := c.peers[0].status().Lost; len(lost) != 1 || !slices.Equal(lost[0].First, []string{"late"}) {
			t.Errorf("lost: %+v", lost)
		}
	})
}

func TestDeletedEphemeralTopicKeepsItsDurableChannelsForADay(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		n := c.startNSQD("nsqd")
		for _, topic := range []string{"older#ephemeral", "newer#ephemeral"} {
			n.Create(topic, "archive")
			n.Create(topic, "billing")
			time.Sleep(time.Second)
			n.Delete(topic, "")
			time.Sleep(time.Minute)
		}
		// The leader looks for expired topics once an hour. Only the older one is a day old by then.
		c.stopFor(23*time.Hour - 90*time.Second)
		time.Sleep(time.Hour + 10*time.Second)
		n.Publish("older#ephemeral")
		n.Publish("newer#ephemeral")
		if got := n.Received("older#ephemeral"); len(got) != 0 {
			t.Errorf("after more than a day, the channels have received %v", got)
		}
		if got := n.Received("newer#ephemeral"); got["archive"] != 1 || got["billing"] != 1 {
			t.Errorf("after less than a day, the channels have received %v", got)
		}
	})
}
