package main

import (
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
)

// These tests follow docs/operations.md and docs/peers.md.

func (p *testPeer) allowsRestart(voters int) func() bool {
	return func() bool { return p.obstacle(voters) == "" }
}

// hasVoters returns the condition that the status shows so many healthy voters.
func (p *testPeer) hasVoters(voters int) func() bool {
	return func() bool {
		return voters == len(slices.DeleteFunc(p.status().Peers, func(s api.PeerStatus) bool {
			return s.Health != api.HealthOK || s.Role != api.RoleLeader && s.Role != api.RoleVoter
		}))
	}
}

func TestRestartWaitsUntilAnNSQDHasReconnectedWithin30Seconds(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, followers := c.leader()
		c.startNSQD("nsqd")
		followers[0].stop()
		followers[0].start()
		startStopwatch(t).expect(25*time.Second, 31*time.Second, "the next peer may restart", leader.allowsRestart(3))
	})
}

func TestRestartWaits35SecondsForAnNSQDThatNobodyHears(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, followers := c.leader()
		n := c.startNSQD("nsqd", followers[0])
		followers[0].stop()
		n.Stop()
		followers[0].start()
		startStopwatch(t).expect(34*time.Second, 36*time.Second, "the next peer may restart", leader.allowsRestart(3))
	})
}

func TestRestartWaits10MinutesForARunningNSQD(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *testCluster) {
		witness, restarted := c.peers[0], c.peers[1]
		n := c.startNSQD("nsqd")
		time.Sleep(time.Second)
		restarted.stop()
		c.CutLinks(n.Host, restarted.Host)
		restarted.start()
		startStopwatch(t).expect(599*time.Second, 601*time.Second, "the wait has ended", witness.allowsRestart(2))
	})
}

func TestInvalidConfigHoldsUpARestartWithin2Seconds(t *testing.T) {
	runCluster(t, 0, func(t *testing.T, c *testCluster) {
		path := writeFile(t, "log_level = \"info\"\n")
		p := c.newPeer("a", "-config", path)
		p.start()
		p.awaitVoters(1)
		if err := os.WriteFile(path, []byte("log_level = "), 0o600); err != nil {
			t.Fatal(err)
		}
		startStopwatch(t).expectBy(2*time.Second, "a restart must wait", not(p.allowsRestart(1)))
	})
}

func TestNewPeerVotesAfter10To25Seconds(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.newPeer("d", c.joinFlag()).start()
		startStopwatch(t).expect(10*time.Second, 25*time.Second, "the new peer votes", c.peers[0].hasVoters(4))
	})
}

func TestReplacementAtAnotherAddressJoinsAfter5Minutes(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		_, followers := c.leader()
		c.Cut(followers[0].Host)
		followers[0].kill()
		replacement := c.newPeer("new", c.joinFlag(), "-node-name", followers[0].name)
		replacement.start()
		startStopwatch(t).expect(298*time.Second, 310*time.Second, "the replacement has joined", func() bool {
			return replacement.status().ClusterID != ""
		})
	})
}

func TestNSQDOfALostPeerIsListedForOperatorsFor5Minutes(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, followers := c.leader()
		c.startNSQD("nsqd", followers[0])
		followers[0].kill()
		lost := startStopwatch(t)
		time.Sleep(5 * time.Second)
		leader.must(http.MethodDelete, api.PathPeers+"/"+followers[0].name, "")
		lost.expect(298*time.Second, 310*time.Second, "set-lookupds cannot find the nsqd", func() bool {
			return !strings.Contains(leader.must(http.MethodGet, api.PathNSQDs, ""), `"nsqd:4150"`)
		})
	})
}
