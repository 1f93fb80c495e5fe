package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
)

// These tests follow the timeouts of docs/protocol.md, docs/http-api.md and docs/discovery.md.

func TestSlowV1ClientIsDisconnectedAtItsTimeout(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		for sent, want := range map[string]time.Duration{
			"": 5 * time.Second, "  V1PI": 5 * time.Second, "  V1": 10 * time.Second,
			"  V1IDENTIFY\n": 10 * time.Second, "  V1PING\n": 30 * time.Second,
		} {
			conn, err := c.Host("client").Dial(t.Context(), net.Dialer{}, "tcp", c.peers[0].tcpAddress())
			if err != nil {
				t.Fatal(err)
			}
			connected := time.Now()
			if _, err = io.WriteString(conn, sent); err == nil {
				_, err = io.Copy(io.Discard, conn)
			}
			if took := time.Since(connected).Truncate(100 * time.Millisecond); err != nil || took != want {
				t.Errorf("after %q: disconnected after %v, want %v: %v", sent, took, want, err)
			}
		}
	})
}

func TestLongPollEndsAfterAtMost60Seconds(t *testing.T) {
	runCluster(t, 1, func(_ *testing.T, c *testCluster) {
		p := c.peers[0]
		c.startNSQD("nsqd")
		time.Sleep(5 * time.Second)
		index := p.request(http.MethodGet, lookupPath, "").header.Get(api.HeaderIndex)
		// Jitter takes up to a tenth off the timeout.
		p.timeRequest(lookupPath+"&wait=1h&index="+index, http.StatusOK, 54*time.Second, 60010*time.Millisecond)
	})
}

// timeMessages returns when each message of a stream has arrived, until the stream ends or limit has passed.
func (p *testPeer) timeMessages(path string, limit time.Duration) (arrivals []time.Duration, ended time.Duration) {
	p.t.Helper()
	streaming, began := client(p.Host), time.Now()
	streaming.Timeout = limit
	stream, err := streaming.Get(p.url(path))
	if err != nil {
		p.t.Fatal(err)
	}
	defer stream.Body.Close()
	for lines := bufio.NewScanner(stream.Body); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "data:") || strings.HasPrefix(lines.Text(), "{") {
			arrivals = append(arrivals, time.Since(began))
		}
	}
	return arrivals, time.Since(began)
}

func TestIdleWatchHasAHeartbeatEachSecondAndEndsAfter5To10Minutes(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		arrivals, ended := c.peers[0].timeMessages(api.PathWatch+"?topic="+testTopic, time.Hour)
		if ended < 5*time.Minute || ended > 10*time.Minute {
			t.Errorf("the stream has ended after %v", ended)
		}
		if interval := (ended / time.Duration(len(arrivals))).Round(100 * time.Millisecond); interval != time.Second {
			t.Errorf("%d messages in %v", len(arrivals), ended)
		}
	})
}

func TestIdleEventStreamHasAHeartbeatEvery15Seconds(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		arrivals, _ := c.peers[0].timeMessages(api.PathEvents, 50*time.Second)
		if n := len(arrivals); n < 3 || (arrivals[n-1]-arrivals[n-2]).Round(100*time.Millisecond) != 15*time.Second {
			t.Errorf("messages have arrived after %v", arrivals)
		}
	})
}

func TestStatusIsCachedForASecondAndTheCheckForTwo(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		p := c.peers[0]
		public := func(path string) string { return send(t, p.Host, http.MethodGet, p.url(path), "", "").body }
		n := c.startNSQD("nsqd")
		time.Sleep(5 * time.Second)
		status, check := public(api.PathStatus), public(api.PathCheck)
		cached := startStopwatch(t)
		n.Stop()
		cached.expect(900*time.Millisecond, 1010*time.Millisecond, "the status is new", func() bool {
			return public(api.PathStatus) != status
		})
		cached.expectBy(2010*time.Millisecond, "the check is new", func() bool {
			return public(api.PathCheck) != check
		})
	})
}

func TestStateHashesAndLimitsAreMeasuredEvery10Seconds(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *testCluster) {
		const checks = `lookupd_state_hash_checks_total{result="equal"}`
		const topics = `lookupd_limit_used_ratio{limit="topics"}`
		p := c.peers[0]
		time.Sleep(30 * time.Second)
		before := p.metric(checks)
		for i := range 6 {
			used := p.metric(topics)
			p.must(http.MethodPost, fmt.Sprint(api.PathTopicCreate, "?topic=t", i), "")
			if time.Sleep(10 * time.Second); p.metric(topics) <= used {
				t.Fatalf("10 s after topic %d was created, the ratio is still %v", i, used)
			}
		}
		if got := p.metric(checks) - before; got != 6 {
			t.Errorf("%v comparisons in a minute", got)
		}
	})
}
