package main

import (
	"maps"
	"net/http"
	"testing"
	"time"
)

// These tests follow docs/channel-repair.md.

func TestFirstMessageOfAStartingNSQDReachesAllChannels(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.startNSQD("old").Create(testTopic, "archive")
		time.Sleep(time.Second)
		n := c.newNSQD("new")
		n.Start()
		n.Publish(testTopic)
		await(t, "lookups list the nsqd", func() bool { return c.peers[0].lists(n) })
		n.Subscribe(testTopic, testChannel)
		want := map[string]int{testChannel: 1, "archive": 1}
		startStopwatch(t).expectBy(time.Second, "both channels have the message", func() bool {
			return maps.Equal(n.Received(testTopic), want)
		})
	})
}

func TestCreatedChannelReachesEveryNSQDWithin2Seconds(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		first, second := c.startNSQD("first"), c.startNSQD("second")
		c.peers[0].must(http.MethodPost, "/channel/create?topic="+testTopic+"&channel=archive", "")
		time.Sleep(2 * time.Second)
		first.Publish(testTopic)
		second.Publish(testTopic)
		if a, b := first.Received(testTopic), second.Received(testTopic); a["archive"] != 1 || b["archive"] != 1 {
			t.Errorf("the channels have received %v and %v", a, b)
		}
	}, "-repair-channels")
}
