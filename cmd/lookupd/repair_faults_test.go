package main

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
)

var repairSteps = []repairStep{
	{"/stats", "never"},
	{"/stats", "before"},
	{"/topic/pause", "never"},
	{"/topic/pause", "late"},
	{"/topic/pause", "before"},
	{"/channel/create", "before"},
	{"/topic/unpause", "never"},
	{"/topic/unpause", "before"},
}

// In each round, one nsqd's repair is held at each step when the leader is killed.
func TestRepairSurvivesTheLeader(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		var nsqds []*tappedNSQD
		for i := range repairSteps {
			nsqds = append(nsqds, c.newTappedNSQD(fmt.Sprint("nsqd", i)))
			nsqds[i].Start()
		}
		topics := []string{"first", "second", "third"}
		for _, topic := range topics {
			leader, _ := c.leader()
			leader.createChannels(topic)
			var held []*heldRequest
			for i, n := range nsqds {
				held = append(held, n.holdAt(topic, repairSteps[i]))
				n.publishBacklog(topic)
			}
			for _, h := range held {
				h.wait(t)
			}
			leader.kill()
			for _, h := range held {
				h.release()
			}
			for _, n := range nsqds {
				n.awaitRepaired(topic)
			}
			leader.start()
			leader.awaitReady()
		}
		time.Sleep(quietTime)
		for _, topic := range topics { // No later leader has paused a topic again.
			for _, n := range nsqds {
				n.wantTopic(topic, withBacklog(false, repairedChannels...))
			}
		}
	}, repairFlag)
}

// A pause request fails just after its sender has handed over the leadership. Undoing it would give the backlog to the
// one channel that the next leader has created so far.
func TestFormerLeaderLeavesThePause(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		_, followers := c.leader()
		next, n := followers[0], c.newTappedNSQD("nsqd")
		next.createChannels(testTopic)
		n.Start()
		pause := n.holdAt(testTopic, repairStep{"/topic/pause", "before"})
		n.publishBacklog(testTopic)
		pause.wait(t)
		create := n.holdAt(testTopic, repairStep{"/channel/create", "before"})
		next.must(http.MethodPost, api.PathLeaderTransfer+"?to="+next.name, "")
		create.wait(t)
		pause.release()
		time.Sleep(500 * time.Millisecond)
		n.wantTopic(testTopic, withBacklog(true, "audit"))
		create.release()
		n.awaitRepaired(testTopic)
	}, repairFlag)
}

func TestRepairEndsAfterTheFlagIsTurnedOff(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.peers[0].createChannels(testTopic)
		n := c.newTappedNSQD("nsqd")
		n.Start()
		held := n.holdAt(testTopic, repairStep{"/topic/pause", "before"})
		n.publishBacklog(testTopic)
		held.wait(t)
		for _, p := range c.peers {
			p.kill()
		}
		held.release()
		for _, p := range c.peers {
			p.flags = slices.DeleteFunc(p.flags, func(flag string) bool { return flag == repairFlag })
			p.start()
		}
		n.awaitRepaired(testTopic)
	}, repairFlag)
}

func TestRepairWithPeersThatDisagree(t *testing.T) {
	runCluster(t, 3, func(_ *testing.T, c *testCluster) {
		_, followers := c.leader()
		flagged := followers[0]
		flagged.stop()
		flagged.flags = append(flagged.flags, repairFlag)
		flagged.start()
		flagged.awaitReady()
		flagged.createChannels(testTopic)
		for _, n := range []*tappedNSQD{c.newTappedNSQD("one", flagged), c.newTappedNSQD("all")} {
			n.Start()
			n.publishBacklog(testTopic)
			n.awaitRepaired(testTopic)
		}
	}, "-repair-starting-nsqds=false") // Otherwise these nsqds would get their repair without the flag.
}

func TestRepairSendsNothingToAnNSQDThatFetchesItsChannels(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.newTappedNSQD("nsqd")
		n.FailsToFetch = false
		n.Start()
		time.Sleep(time.Second)
		for i := range 10 {
			topic := fmt.Sprint("orders", i)
			c.peers[0].createChannels(topic)
			n.Publish(topic)
			pollFor(t, 250*time.Millisecond, func() error { return checkProducers(c.peers, topic, n.ID()) })
		}
		time.Sleep(quietTime)
		n.wantNoRequest("topic=")
	}, repairFlag)
}

func TestRepairThatHangsHidesAnNSQDForAtMost2Seconds(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		c.peers[0].createChannels(testTopic)
		n := c.newTappedNSQD("nsqd")
		n.Start()
		held := n.holdAt(testTopic, repairStep{"/stats", "never"})
		n.publishBacklog(testTopic)
		startStopwatch(t).sleepUntil(2 * time.Second)
		if requests := n.requestsWith(testTopic); !c.peers[0].lists(n.NSQD) || len(requests) != 1 {
			t.Errorf("lookups must list the nsqd before the hanging request is retried; the requests are %q", requests)
		}
		held.wait(t)
		n.awaitRepaired(testTopic)
	}, repairFlag)
}

func TestRepairThatIsRefusedHidesAnNSQDForAtMost2Seconds(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		p, n := c.peers[0], c.newTappedNSQD("nsqd")
		p.createChannels(testTopic)
		n.refuse(http.MethodPost)
		n.Start()
		n.publishBacklog(testTopic)
		startStopwatch(t).expectBy(2*time.Second, "lookups list the nsqd", func() bool { return p.lists(n.NSQD) })
		await(t, "the metric counts one failed repair", func() bool {
			return p.metric(`lookupd_channel_repairs_total{result="failed"}`) == 1
		})
	}, repairFlag)
}

// The nsqd connects to one peer and waits for no commit, but the other peers must reach it too in case they lead.
func TestCheckNamesNSQDThatRepairDoesNotCover(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.newTappedNSQD("nsqd", c.peers[0])
		n.Info.BroadcastAddress = n.Host.IP().String()
		n.refuse(http.MethodGet)
		n.Start()
		c.peers[1].awaitRule("coverage", api.LevelWarn, string(n.ID())+" gets no channel repair from a, b, c,")
		n.refuse()
		c.peers[1].awaitRule("coverage", api.LevelOK, "every voter has reached")
		time.Sleep(quietTime)
		settled := len(n.requestsWith(""))
		time.Sleep(time.Minute)
		if requests := n.requestsWith("")[settled:]; len(requests) > 0 {
			t.Errorf("the nsqd still gets %q, although every peer has reached it", requests)
		}
	}, repairFlag)
}
