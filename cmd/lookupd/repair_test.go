package main

import (
	"fmt"
	"maps"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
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

func TestDefaultRepairAppliesOnlyInAnNSQDsFirstMinute(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		c.startNSQD("old")
		for age, want := range map[time.Duration]int{58 * time.Second: 1, 62 * time.Second: 0} {
			n := c.newNSQD(fmt.Sprint("after-", age))
			n.SetLookupds()
			n.Start()
			n.Publish(testTopic)
			time.Sleep(age)
			n.SetLookupds(c.peers[0].tcpAddress())
			time.Sleep(5 * time.Second)
			if got := n.Received(testTopic)[testChannel]; got != want {
				t.Errorf("connected %v after the start: the channel gets %d messages, want %d", age, got, want)
			}
		}
	})
}

// countsNSQDs returns the condition that the peer's state lists so many nsqds. Unlike a lookup, it waits for no repair.
func (p *testPeer) countsNSQDs(count int) func() bool {
	return func() bool { return len(fetch[registry.Topic](p, lookupPath+"&consistency=stale").Producers) == count }
}

func TestDefaultRepairHidesAnUnreachableNSQDForHalfASecond(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		p := c.peers[0]
		c.startNSQD("old")
		n := c.newNSQD("new")
		c.CutPort(n.Host, 4151, p.Host)
		n.Start()
		n.Publish(testTopic)
		startStopwatch(t).expect(450*time.Millisecond, 600*time.Millisecond, "the nsqd is listed", p.countsNSQDs(2))
	})
}

func TestRepairHidesAnNSQDForAtMost2Seconds(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		p, n := c.peers[0], c.newNSQD("new")
		c.startNSQD("old")
		n.Start()
		time.Sleep(time.Minute)
		c.CutPort(p.Host, 4161, n.Host)
		c.CutPort(n.Host, 4151, p.Host)
		var publishing sync.WaitGroup
		defer publishing.Wait()
		publishing.Go(func() { n.Publish(testTopic) }) // The nsqd waits in vain for the topic's channels.
		startStopwatch(t).expect(1500*time.Millisecond, 2*time.Second, "the nsqd is listed", p.countsNSQDs(2))
	}, "-repair-channels")
}
