package main

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
)

const allCovered = "every voter has reached"

// wantCoverageLevels fails if the rule coverage has any other level during a period.
func (p *testPeer) wantCoverageLevels(period time.Duration, levels ...api.Level) {
	p.t.Helper()
	for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(500 * time.Millisecond) {
		for _, f := range fetch[api.Check](p, api.PathCheck).Findings {
			if f.Rule == "coverage" && !slices.Contains(levels, f.Level) {
				p.t.Fatalf("the check of %s finds %+v, want one of %v", p.name, f, levels)
			}
		}
	}
}

func TestCheckWarnsIfTheDefaultRepairDependsOnTheLeader(t *testing.T) {
	runCluster(t, 3, func(_ *testing.T, c *testCluster) {
		a, n := c.peers[0], c.newNSQD("nsqd")
		c.CutPort(n.Host, 4151, c.peers[2].Host)
		n.Start()
		a.awaitRule("coverage", api.LevelWarn, "c cannot reach the HTTP port of "+string(n.ID())+", although a")
		c.Heal()
		a.awaitRule("coverage", api.LevelOK, allCovered)
	})
}

func TestFirewalledNSQDsAreOnlyANoteWhileTheyStartAndStop(t *testing.T) {
	runCluster(t, 3, func(_ *testing.T, c *testCluster) {
		a := c.peers[0]
		a.wantCoverageLevels(2*time.Second, api.LevelOK)
		first, second := c.newNSQD("nsqd1"), c.newNSQD("nsqd2", a)
		for _, p := range c.peers {
			c.CutPort(first.Host, 4151, p.Host)
			c.CutPort(second.Host, 4151, p.Host)
		}
		first.Start()
		second.Start()
		a.wantCoverageLevels(15*time.Second, api.LevelOK)
		a.awaitRule("coverage", api.LevelOK, "a, b, c cannot reach the HTTP port of 2 nsqds, such as nsqd1")
		first.Stop()
		a.wantCoverageLevels(5*time.Second, api.LevelOK)

		// The peers find out at different times that the firewall has opened.
		c.Heal()
		a.wantCoverageLevels(45*time.Second, api.LevelOK)
		a.awaitRule("coverage", api.LevelOK, allCovered)
	})
}

// The restarted peer is the first to notice the firewall, while the others remember that they have reached the nsqd.
func TestRestartBehindANewFirewallCausesNoWarning(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		a, n := c.peers[0], c.startNSQD("nsqd")
		a.wantCoverageLevels(5*time.Second, api.LevelOK, api.LevelUnknown)
		for _, p := range c.peers {
			c.CutPort(n.Host, 4151, p.Host)
		}
		c.peers[2].stop()
		c.peers[2].start()
		a.wantCoverageLevels(time.Second, api.LevelUnknown)
		a.wantCoverageLevels(30*time.Second, api.LevelOK, api.LevelUnknown)
		a.awaitRule("coverage", api.LevelOK, "a, b, c cannot reach the HTTP port of "+string(n.ID()))

		// A new connection of the nsqd proves nothing about its HTTP port.
		c.peers[2].stop()
		c.peers[2].start()
		for range 100 {
			time.Sleep(500 * time.Millisecond)
			if len(a.problems("coverage")) == 0 {
				t.Fatal("the rule passes while no peer reaches the nsqd")
			}
		}
	})
}

func TestOnlyAdminsSeeWhyAnNSQDIsUnreachable(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		p, n := c.peers[0], c.newTappedNSQD("nsqd")
		p.createChannels(testTopic)
		n.refuse(http.MethodGet)
		n.Start()
		n.publishBacklog(testTopic)
		const reason = "/info: status "
		p.awaitRule("coverage", api.LevelWarn, reason)
		p.awaitRule("gaps", api.LevelWarn, reason)
		for _, path := range []string{
			api.PathStatus, api.PathCheck, api.PathNSQDs, api.PathProducers, api.PathHistory, api.PathMetrics,
			api.PathV1Topics + "/" + testTopic, api.PathProducers + "/" + string(n.ID()),
		} {
			got := send(t, p.Host, http.MethodGet, p.url(path), "", "")
			if got.status != http.StatusOK || strings.Contains(got.body, reason) {
				t.Errorf("without a token, %s returns %d: %s", path, got.status, got.body)
			}
		}
		p.awaitRule("coverage", api.LevelWarn, reason)
	}, repairFlag)
}
