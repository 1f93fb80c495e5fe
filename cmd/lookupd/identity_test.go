package main

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

// In these tests an address does not identify an nsqd. An operator's pause stays, no nsqd gets a write that was meant
// for another, and every channel gets every message if the nsqd can be identified.

// awaitPassingCheck waits until the check finds nothing but the rig's lack of TLS, or the state of this machine's disk.
func (p *testPeer) awaitPassingCheck() {
	p.t.Helper()
	pollFor(p.t, time.Minute, func() error {
		problems := slices.DeleteFunc(fetch[api.Check](p, api.PathCheck).Findings, func(f api.Finding) bool {
			return f.Level == api.LevelOK || f.Rule == "security" || f.Rule == "disk"
		})
		if len(problems) > 0 {
			return fmt.Errorf("the check finds %+v", problems)
		}
		return nil
	})
}

// A clone has the host name and the broadcast address of its original. Some respond sooner than that, and others later.
func TestCloneDoesNotHideAnNSQD(t *testing.T) {
	runCluster(t, 3, func(_ *testing.T, c *testCluster) {
		var originals, clones []*tappedNSQD
		var ids []registry.ProducerID
		for i := range 4 {
			original, clone := c.newTappedNSQD(fmt.Sprint("nsqd", i)), c.newTappedNSQD(fmt.Sprint("clone", i))
			clone.Info = original.Info
			[]*tappedNSQD{original, clone}[i/2].delay = 20 * time.Millisecond
			original.createByHand(testTopic, repairedChannels...)
			original.Start()
			originals, clones, ids = append(originals, original), append(clones, clone), append(ids, original.ID())
		}
		awaitProducers(c.peers, testTopic, ids...)
		c.peers[0].awaitPassingCheck()
		time.Sleep(time.Second) // A clone has a later start time, which nsqd reports in seconds.

		stopLookups := c.watchLookups(c.peers, 400*time.Millisecond, testTopic, ids...)
		for i, clone := range clones {
			clone.Start()
			if i%2 == 1 { // This topic lacks channels, but the announced address leads to the original.
				clone.publishBacklog(testTopic)
			}
		}
		time.Sleep(quietTime)
		for i, clone := range clones { // This shows that the clones have been connected.
			clone.Create(fmt.Sprint("clone", i), "")
			awaitProducers(c.peers, fmt.Sprint("clone", i), clone.ID())
			clone.Stop()
		}
		time.Sleep(quietTime)
		stopLookups(80)
		for _, original := range originals {
			original.wantNoRequest(http.MethodPost)
			original.publishBacklog(testTopic)
			original.awaitRepaired(testTopic)
		}
	}, repairFlag)
}

// Two containers start in another order, so each gets the address of the other, and keeps its data and its host name.
func TestRepairFollowsSwappedAddresses(t *testing.T) {
	runCluster(t, 3, func(_ *testing.T, c *testCluster) {
		first, other := c.newTappedNSQD("first"), c.newTappedNSQD("other")
		other.publishBacklog(testTopic)
		other.SetPaused(testTopic, true)
		other.createByHand(testTopic, repairedChannels...)

		c.peers[0].createChannels(testTopic)
		first.refuse("POST /channel/create", "POST /topic/unpause")
		first.Start()
		first.publishBacklog(testTopic)
		first.awaitTopic(testTopic, withBacklog(true))
		first.Stop()
		first.refuse()

		first.Host, other.Host = other.Host, first.Host
		first.Info.BroadcastAddress, other.Info.BroadcastAddress = "other", "first"
		time.Sleep(time.Second) // nsqd reports its start time in seconds.
		other.Start()
		awaitProducers(c.peers, testTopic, other.ID())
		time.Sleep(quietTime)
		first.Start()
		first.awaitRepaired(testTopic)
		awaitProducers(c.peers, testTopic, first.ID(), other.ID())
		c.peers[0].awaitPassingCheck()
		other.wantNoRequest(http.MethodPost)
		other.wantTopic(testTopic, withBacklog(true, repairedChannels...))
	}, repairFlag)
}

// The session of a stopped peer lasts for at least 5 s, and says that the nsqd at this address has all channels.
func TestRepairOfAReplacementWithAnEmptyDisk(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.newTappedNSQD("nsqd")
		n.createByHand(testTopic, repairedChannels...)
		n.Start()
		awaitProducers(c.peers, testTopic, n.ID())
		c.peers[0].awaitPassingCheck()
		time.Sleep(time.Second) // nsqd reports its start time in seconds.
		_, followers := c.leader()
		followers[0].stop()
		n.Stop()

		n.LoseDisk()
		n.Info.Hostname = "replacement"
		n.Start()
		n.publishBacklog(testTopic)
		// Lookups omit the nsqd for no longer than this.
		startStopwatch(t).expectBy(2*time.Second, "no consumer can take the waiting messages", func() bool {
			topic := n.Topic(testTopic)
			return topic.Paused || len(topic.Channels) == len(repairedChannels)
		})
		n.awaitRepaired(testTopic)
		awaitProducers(c.othersThan(followers[0]), testTopic, n.ID())
	}, repairFlag)
}

// Each host has its own reader. The one on the second host is not running yet, so the messages there must wait.
func TestReconnectIsNoRestart(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		p, first, second := c.peers[0], c.newTappedNSQD("first"), c.newTappedNSQD("second")
		for _, n := range []*tappedNSQD{first, second} {
			n.Start()
			n.publishBacklog("logs")
		}
		awaitProducers(c.peers, "logs", first.ID(), second.ID())
		p.awaitPassingCheck()
		subscribe := func(channel string) {
			first.Create("logs", channel)
			await(t, "lookups have "+channel, func() bool {
				return slices.Contains(p.lookup("logs").Channels, channel)
			})
		}

		subscribe("before")
		second.connectTo()
		awaitProducers(c.peers, "logs", first.ID())
		subscribe("meanwhile")
		second.connectTo(c.peers...)
		awaitProducers(c.peers, "logs", first.ID(), second.ID())
		time.Sleep(quietTime)
		second.wantNoRequest(http.MethodPost)
		second.wantTopic("logs", withBacklog(false))
		p.awaitPassingCheck()

		second.Stop()
		second.Start()
		second.awaitTopic("logs", withBacklog(false, "before", "meanwhile"))
		p.awaitPassingCheck()
	}, repairFlag)
}
