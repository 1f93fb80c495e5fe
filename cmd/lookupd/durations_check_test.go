package main

import (
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

// These tests follow the rules of docs/checks.md, and their runbooks.

func TestStartWithoutAQuorumIsCriticalAfter10Seconds(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *testCluster) {
		p := c.peers[0]
		p.stop()
		c.peers[1].stop()
		p.start()
		startStopwatch(t).expect(9*time.Second, 11*time.Second, "it is critical", p.reports("quorum", api.LevelCrit))
	})
}

func TestCheckFindsAPendingRegistrationAfter10Seconds(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *testCluster) {
		p, n := c.peers[0], c.startNSQD("nsqd", c.peers[0])
		c.peers[1].kill()
		n.Create("new", "")
		startStopwatch(t).expect(9*time.Second, 11*time.Second, "it is reported", p.reports("pending", api.LevelWarn))
	})
}

func TestCheckFindsAPeerThatGossipHasLostForAMinute(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *testCluster) {
		a, b := c.peers[0], c.peers[1]
		c.CutPort(a.Host, 4163, b.Host)
		c.CutPort(b.Host, 4163, a.Host)
		// Gossip needs a few seconds to give the peer up.
		startStopwatch(t).expect(time.Minute, 75*time.Second, "the check finds it", a.reports("hearing", api.LevelWarn))
	})
}

func TestTopicThatARepairHasLeftPausedIsCriticalAfter10SecondsAndForADay(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		p, n := c.peers[0], c.newNSQD("new")
		c.startNSQD("old").Create(testTopic, "archive")
		time.Sleep(time.Second)
		c.SetLatency(10 * time.Millisecond)
		n.Start()
		n.Publish(testTopic)
		for range 2000 { // The repair creates the channels while the topic is paused.
			if len(n.Received(testTopic)) > 0 {
				break
			}
			time.Sleep(time.Millisecond)
		}
		n.CloseHTTP()
		paused, isCritical := startStopwatch(t), p.reports("pauses", api.LevelCrit)
		paused.expect(9*time.Second, 12*time.Second, "it is critical", isCritical)
		n.Stop()
		time.Sleep(time.Second)
		c.stopFor(24*time.Hour - time.Minute)
		paused.expect(24*time.Hour-5*time.Second, 24*time.Hour+5*time.Second, "it is not critical", not(isCritical))
	})
}

func TestCheckSuggestsRemovingAPeerAfter5Minutes(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, followers := c.leader()
		followers[0].kill()
		startStopwatch(t).expect(297*time.Second, 303*time.Second, "the check suggests the removal", func() bool {
			return slices.ContainsFunc(leader.problems("peers"), func(f api.Finding) bool {
				return strings.Contains(f.Next, "peer remove")
			})
		})
	})
}

func TestCheckIgnoresTheLinksOfAPeerInItsFirst7Seconds(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, followers := c.leader()
		followers[0].stop()
		followers[1].stop()
		c.CutLinks(followers[0].Host, followers[1].Host)
		followers[0].start()
		followers[1].start()
		startStopwatch(t).expect(6*time.Second, 9*time.Second, "the check finds the link",
			leader.reports("hearing", api.LevelWarn))
	})
}

func TestCheckFindsADeletedTopicThatAnNSQDHasAfter5Seconds(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		p := c.peers[0]
		c.startNSQD("nsqd")
		p.must(http.MethodPost, api.PathTopicDelete+"?topic="+testTopic, "")
		startStopwatch(t).expect(4*time.Second, 8*time.Second, "the check finds the topic",
			p.reports("topics", api.LevelWarn))
	})
}

func TestCheckFindsAGapAfter5Seconds(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		p := c.peers[0]
		c.startNSQD("first")
		n := c.newNSQD("second")
		n.Create(testTopic, "")
		n.Start()
		n.CloseHTTP()
		startStopwatch(t).expect(4*time.Second, 7*time.Second, "it is reported", p.reports("gaps", api.LevelWarn))
	}, "-repair-channels")
}

func TestCheckFindsAMissingNSQDAfterHalfAMinute(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		p, n := c.peers[0], c.startNSQD("nsqd")
		n.SetLookupds()
		startStopwatch(t).expect(20*time.Second, 45*time.Second, "the check finds the nsqd",
			func() bool { return len(p.problems("missing")) > 0 })
	})
}

func TestCheckNotesADepartedNSQDForAnHour(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		p := c.peers[0]
		c.startNSQD("nsqd").Stop()
		departed := startStopwatch(t)
		time.Sleep(time.Second)
		c.stopFor(59 * time.Minute)
		departed.expect(3595*time.Second, 3605*time.Second, "the note is gone", not(p.reports("departed", api.LevelOK)))
	})
}

func TestCertificateIsAWarning30DaysAndCritical7DaysBeforeItEnds(t *testing.T) {
	runCluster(t, 0, func(t *testing.T, c *testCluster) {
		const day = 24 * time.Hour
		issued, forYears := startStopwatch(t), secretstest.Valid(-1000*day, 1000*day)
		authority := secretstest.NewAuthority(t, forYears)
		files := secretstest.Write(t, t.TempDir(), authority.Issue(t, secretstest.Valid(-700*day, 31*day)),
			secretstest.PEM(authority))
		p := c.newPeer("a", "-peer-tls-cert="+files.Certificate, "-peer-tls-key="+files.Key,
			"-peer-tls-root-ca-file="+files.Authorities)
		c.peers = append(c.peers, p)
		c.stopFor(day - time.Minute)
		issued.expect(day-5*time.Second, day+5*time.Second, "it warns", p.reports("certificates", api.LevelWarn))
		c.stopFor(23*day - time.Minute)
		issued.expect(24*day-5*time.Second, 24*day+5*time.Second, "it is critical",
			p.reports("certificates", api.LevelCrit))
	})
}

func TestCheckReportsARefusedClientAfter20SecondsAndFor10Minutes(t *testing.T) {
	runCluster(t, 0, func(t *testing.T, c *testCluster) {
		p := c.newPeer("a", "-lookup-token-file", writeFile(t, testToken))
		p.start()
		p.awaitVoters(1)
		refused := startStopwatch(t)
		for _, at := range []time.Duration{0, 10 * time.Second, 19 * time.Second, 21 * time.Second} {
			refused.sleepUntil(at)
			if len(p.problems("clients")) > 0 {
				t.Fatalf("the client is reported before its attempt at %v", at)
			}
			send(t, c.Host("consumer"), http.MethodGet, p.url(lookupPath), "", "")
		}
		isReported := p.reports("clients", api.LevelWarn)
		refused.expectBy(23*time.Second, "the client is reported", isReported)
		refused.expectBy(21*time.Second+10*time.Minute, "the report has ended", not(isReported))
	})
}

const testToken = "0123456789abcdef0123456789abcdef"

func TestTokenIsRevokedWithinASecond(t *testing.T) {
	runCluster(t, 0, func(t *testing.T, c *testCluster) {
		path := writeFile(t, testToken)
		p := c.newPeer("a", "-lookup-token-file", path)
		p.start()
		p.awaitVoters(1)
		isRefused := func() bool {
			got := send(t, c.Host("consumer"), http.MethodGet, p.url(api.PathTopics), testToken, "")
			return got.status == http.StatusUnauthorized
		}
		if isRefused() {
			t.Fatal("the token is refused from the start")
		}
		if err := os.WriteFile(path, []byte("# "+testToken), 0o600); err != nil {
			t.Fatal(err)
		}
		startStopwatch(t).expectBy(time.Second, "the token is refused", isRefused)
	})
}

func TestCheckReportsASeparateClusterForAMinuteAfterItsLastContact(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		p, other := c.peers[0], c.newPeer("other", "-bootstrap-expect=1")
		other.start()
		other.awaitVoters(1)
		other.stop()
		other.flags = append(other.flags, c.joinFlag())
		other.start()
		isReported := func() bool { return len(p.problems("clusters")) > 0 }
		await(t, "the check finds the other cluster", isReported)
		other.stop()
		startStopwatch(t).expect(58*time.Second, 62*time.Second, "the finding has ended", not(isReported))
	})
}
