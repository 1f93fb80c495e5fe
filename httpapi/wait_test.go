package httpapi_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// client is one connection to a peer.
type client struct {
	t    *testing.T
	conn net.Conn
	in   *bufio.Reader
}

func (p *peer) client(t *testing.T) *client {
	conn := p.dial()
	t.Cleanup(func() { _ = conn.Close() })
	return &client{t: t, conn: conn, in: bufio.NewReader(conn)}
}

// ask sends a GET with the headers.
func (c *client) ask(target string, headers ...string) {
	c.t.Helper()
	if _, err := fmt.Fprintf(c.conn, "GET %s HTTP/1.1\r\nHost: lookupd\r\n%s\r\n",
		target, strings.Join(append(headers, ""), "\r\n")); err != nil {
		c.t.Fatal(err)
	}
}

func (c *client) answer() (status int, body string, header http.Header) {
	c.t.Helper()
	resp, err := http.ReadResponse(c.in, nil)
	if err != nil {
		c.t.Fatalf("want a response, got: %v", err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return resp.StatusCode, string(text), resp.Header
}

// waitingPeer is a peer with nsqd "one", which offers the topic t at index 1. waiting returns
// nil once so many requests wait for a change.
func waitingPeer(t *testing.T, adjust ...func(*httpapi.Config)) (p *peer, waiting func(want int) func() error) {
	metrics := prometheus.NewRegistry()
	counters := httpapi.NewMetrics(metrics)
	p = serveOne(t, append(adjust, func(c *httpapi.Config) { c.Counters = counters })...)
	p.producer(1, nsqd("one"), [2]string{"t"})
	return p, func(want int) func() error {
		return func() error {
			if got := sum(t, metrics, "lookupd_waiting_requests"); got != want {
				return fmt.Errorf("%d requests wait, want %d", got, want)
			}
			return nil
		}
	}
}

// sum adds up the values of a gauge.
func sum(t *testing.T, metrics *prometheus.Registry, name string) (total int) {
	t.Helper()
	families, err := metrics.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == name {
				total += int(m.GetGauge().GetValue())
			}
		}
	}
	return total
}

func TestLongPollEndsWhenItsTopicChanges(t *testing.T) {
	t.Parallel()
	p, waiting := waitingPeer(t)
	c := p.client(t)
	for _, target := range []string{
		"/lookup?topic=t&wait=30s&index=0", "/lookup?topic=t&wait=30s", "/lookup?topic=t&index=1",
		"/lookup?topic=t&wait=30s&index=99", // This index must come from another cluster.
		"/lookup?topic=t&wait=0s&index=1",
	} {
		c.ask(target)
		if status, body, header := c.answer(); status != 200 || !strings.Contains(body, `"one"`) ||
			header.Get("X-Lookupd-Index") != "1" {
			t.Errorf("%s: %d %s %v", target, status, body, header)
		}
	}
	for _, change := range []struct {
		what string
		do   func()
		want string
	}{
		{"an nsqd", func() { p.producer(2, nsqd("two"), [2]string{"t"}) }, `"two"`},
		{
			"a channel", func() { p.cluster.propose(p.id, registry.CreateChannel{Topic: "t", Channel: "c"}) },
			`"channels":["c"]`,
		},
		{
			"the topic's end", func() { p.cluster.propose(p.id, registry.DeleteTopic{Topic: "t"}) },
			`{"channels":[],"producers":[]}`,
		},
		{
			"the topic again", func() { p.cluster.propose(p.id, registry.CreateChannel{Topic: "t", Channel: "d"}) },
			`"channels":["d"]`,
		},
	} {
		index, _ := p.fsm.Applied()
		c.ask(fmt.Sprint("/lookup?topic=t&wait=30s&index=", index))
		testutil.Eventually(t, waiting(1))
		p.cluster.propose(p.id, registry.CreateTopic{Topic: fmt.Sprint("other-", index)})
		if err := waiting(1)(); err != nil {
			t.Errorf("another topic ends the wait for %s: %v", change.what, err)
		}
		change.do()
		if status, body, _ := c.answer(); status != 200 || !strings.Contains(body, change.want) {
			t.Errorf("%s: %d %s", change.what, status, body)
		}
	}
	for target, code := range map[string]string{
		"/lookup?topic=t&wait=soon": "INVALID_ARG_WAIT", "/lookup?topic=t&wait=-1s": "INVALID_ARG_WAIT",
		"/lookup?topic=t&wait=1s&index=x": "INVALID_ARG_INDEX",
	} {
		if a := p.do("GET " + target); a.status != 400 || a.body != message(code) {
			t.Errorf("%s: %d %s", target, a.status, a.body)
		}
	}
}

func TestLongPollWithoutIndexRequiresADedicatedConnection(t *testing.T) {
	t.Parallel()
	const same = "/lookup?topic=t&wait=20ms"
	for name, test := range map[string]struct {
		before  func(*client) // before sends the earlier requests on the connection.
		headers []string      // headers are sent with the request under test.
		held    bool
	}{
		"first request":  {func(*client) {}, nil, false},
		"second request": {func(c *client) { c.ask(same); c.answer() }, nil, true},
		"with an ordinary client's headers": {
			func(c *client) { c.ask(same, "User-Agent: go-nsq"); c.answer() }, []string{"User-Agent: go-nsq"}, true,
		},
		"a proxy's header": {
			func(c *client) { c.ask(same, "Via: 1.1 x"); c.answer() }, []string{"Via: 1.1 x"}, false,
		},
		"a proxy's header before": {
			func(c *client) { c.ask(same, "X-Forwarded-For: 1.2.3.4"); c.answer(); c.ask(same); c.answer() }, nil,
			false,
		},
		"Connection": {
			func(c *client) { c.ask(same); c.answer() }, []string{"Connection: keep-alive"}, false,
		},
		"another program on the connection": {
			func(c *client) { c.ask(same, "User-Agent: a"); c.answer() }, []string{"User-Agent: b"}, false,
		},
		"another token": {
			func(c *client) { c.ask(same, "Authorization: a"); c.answer() }, []string{"Authorization: b"}, false,
		},
		"another topic on the connection": {
			func(c *client) { c.ask(same); c.answer(); c.ask("/lookup?topic=u&wait=20ms"); c.answer() }, nil, false,
		},
		"another route on the connection": {
			func(c *client) { c.ask("/ping"); c.answer(); c.ask(same); c.answer() }, nil, false,
		},
		"the same without waiting": {
			func(c *client) { c.ask("/lookup?topic=t"); c.answer(); c.ask(same); c.answer() }, nil, false,
		},
		"the second again, after another came": {func(c *client) {
			c.ask(same)
			c.answer()
			c.ask("/ping")
			c.answer()
			c.ask(same)
			c.answer()
		}, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			memnet.Run(t, func(t *testing.T, network *memnet.Network) {
				metrics := prometheus.NewRegistry()
				counters := httpapi.NewMetrics(metrics)
				p := serveOne(t, on(network), func(c *httpapi.Config) { c.Counters = counters })
				p.producer(1, nsqd("one"), [2]string{"t"})
				counted := func() (n uint64) { // The histogram counts only requests that did not wait.
					families, err := metrics.Gather()
					if err != nil {
						t.Fatal(err)
					}
					for _, f := range families {
						for _, m := range f.GetMetric() {
							if len(m.GetLabel()) == 2 && m.GetLabel()[1].GetValue() == "/lookup" {
								n += m.GetHistogram().GetSampleCount()
							}
						}
					}
					return n
				}
				c := p.client(t)
				test.before(c)
				before := counted()
				c.ask(same, test.headers...)
				if status, body, _ := c.answer(); status != 200 || !strings.Contains(body, `"one"`) {
					t.Errorf("%d %s", status, body)
				}
				c.ask("/info") // Once this returns, the previous request has been counted.
				c.answer()
				if held := counted() == before; held != test.held {
					t.Errorf("held: %v", held)
				}
			})
		})
	}
}

func TestLongPollWithoutIndexEndsOnlyForANewNSQD(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p, waiting := waitingPeer(t, on(network))
		defer wantWithin(t, time.Now(), time.Second) // The wait must not have expired.
		c, witness := p.client(t), p.client(t)
		const target = "/lookup?topic=t&wait=1h"
		c.ask(target)
		c.answer()
		c.ask(target)
		witness.ask(target + "&index=1")
		testutil.Eventually(t, waiting(2))
		session := registry.SessionID{Node: p.id, Epoch: 1, Seq: 1}
		p.cluster.propose(p.id, registry.CreateChannel{Topic: "t", Channel: "c"},
			registry.CloseSession{Session: session, Producer: nsqd("one").ID()})
		witness.answer() // This proves that both changes have been dispatched.
		if err := waiting(1)(); err != nil {
			t.Fatal(err)
		}
		p.producer(2, nsqd("one"), [2]string{"t"})
		if _, body, _ := c.answer(); !strings.Contains(body, `"one"`) {
			t.Error(body)
		}
	})
}

func TestLongPollWithoutIndexWaitsForAtMostASecond(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p, _ := waitingPeer(t, on(network))
		c := p.client(t)
		for _, want := range []time.Duration{0, time.Second} { // The first request of a connection is not held.
			began := time.Now()
			c.ask("/lookup?topic=t&wait=1h")
			c.wantNSQDs(1)
			wantElapsed(t, began, want)
		}
	})
}

func TestLongPollWaitsForAtMostAMinute(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p, _ := waitingPeer(t, on(network))
		for range 20 { // Each wait is shortened at random, by up to a tenth.
			c, began := p.client(t), time.Now()
			_ = c.conn.SetDeadline(began.Add(time.Minute + transit))
			c.ask("/lookup?topic=t&wait=1h&index=1")
			c.wantNSQDs(1)
			if took := time.Since(began); took < 54*time.Second {
				t.Errorf("the wait has ended after %v", took)
			}
		}
	})
}

func TestLongPollResponseIsLinearizable(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		cluster := newFakeCluster(t, "a", "b")
		b := serve(t, cluster.peers[1], on(network))
		cluster.peers[0].producer(1, nsqd("one"), [2]string{"t"})
		c := b.client(t)
		cluster.setPaused(b.fakeNode, true)
		c.ask("/lookup?topic=t&wait=50ms&index=1")
		cluster.peers[0].producer(2, nsqd("two"), [2]string{"t"})
		time.Sleep(100 * time.Millisecond) // Let the wait expire while b still lags behind.
		cluster.setPaused(b.fakeNode, false)
		if status, body, _ := c.answer(); status != 200 || !strings.Contains(body, `"two"`) {
			t.Errorf("%d %s", status, body)
		}
	})
}

func TestLongPollsEndWithClientOrServer(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p, waiting := waitingPeer(t, on(network))
		defer wantWithin(t, time.Now(), time.Second)
		leaves, stays := p.client(t), p.client(t)
		for _, c := range []*client{leaves, stays} {
			c.ask("/lookup?topic=t&wait=60s&index=1")
		}
		testutil.Eventually(t, waiting(2))
		_ = leaves.conn.Close()
		testutil.Eventually(t, waiting(1))
		ended := make(chan error, 1)
		go func() { ended <- p.server.Close(t.Context()) }()
		if status, body, _ := stays.answer(); status != 200 || !strings.Contains(body, `"one"`) {
			t.Errorf("%d %s", status, body)
		}
		if err := testutil.Receive(t, ended, "the server to close"); err != nil {
			t.Error(err)
		}
	})
}

// oneLongPoll leaves room for one held request and one other.
func oneLongPoll(c *httpapi.Config) { c.MaxConnections = 2 }

func TestLongPollsAreLimited(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p, waiting := waitingPeer(t, on(network), oneLongPoll)
		c := p.client(t)
		c.ask("/lookup?topic=t&wait=60s&index=1")
		testutil.Eventually(t, waiting(1))
		refused := p.do("GET /lookup?topic=t&wait=60s&index=1")
		if refused.status != 429 || refused.body != message("TOO_MANY_WAITS") {
			t.Errorf("%d %s", refused.status, refused.body)
		}
		wantLimit(t, refused, "1 long polls", "-max-connections")
		other := p.client(t)
		for range 2 { // a program that nobody changed gets its answer
			other.ask("/lookup?topic=t&wait=1s")
			if status, body, _ := other.answer(); status != 200 {
				t.Errorf("%d %s", status, body)
			}
		}
	})
}

func TestNSQDs(t *testing.T) {
	t.Parallel()
	p, waiting := waitingPeer(t)
	zed := nsqd("zed")
	zed.TopologyZone = "z"
	p.producer(2, zed, [2]string{"t"})
	hosts := func(body string) string {
		var all []string
		for _, host := range []string{"one", "zed"} {
			if i := strings.Index(body, `"broadcast_address":"`+host); i >= 0 {
				all = append(all, fmt.Sprintf("%05d %s", i, host))
			}
		}
		if len(all) == 2 && all[0] > all[1] {
			all[0], all[1] = all[1], all[0]
		}
		var names []string
		for _, one := range all {
			names = append(names, one[6:])
		}
		return strings.Join(names, " ")
	}
	for target, want := range map[string]string{
		"/v1/nsqds": "one zed", "/v1/nsqds?zone=z": "zed one", "/v1/nsqds?zone=y": "one zed",
	} {
		if a := p.do("GET " + target); a.status != 200 || hosts(a.body) != want {
			t.Errorf("%s: %d %s", target, a.status, a.body)
		}
	}
	c := p.client(t)
	index, _ := p.fsm.Applied()
	c.ask(fmt.Sprint("/v1/nsqds?wait=60s&index=", index))
	testutil.Eventually(t, waiting(1))
	if a := p.do("PUT /v1/nsqds/one:4150?drain=true"); a.status != 200 {
		t.Fatalf("%d %s", a.status, a.body)
	}
	if _, body, _ := c.answer(); strings.Count(body, `"draining":true`) != 1 {
		t.Errorf("%s", body)
	}
	for request, code := range map[string]string{
		"PUT /v1/nsqds/none:4150?drain=true": "NSQD_NOT_FOUND", "PUT /v1/nsqds/none:4150?drain=false": "NSQD_NOT_FOUND",
		"PUT /v1/nsqds/one:4150": "INVALID_ARG_DRAIN", "PUT /v1/nsqds/one:4150?drain=perhaps": "INVALID_ARG_DRAIN",
	} {
		if a := p.do(request); !strings.Contains(a.body, code) {
			t.Errorf("%s: %d %s", request, a.status, a.body)
		}
	}
	p.cluster.propose(p.id,
		registry.CloseSession{Session: registry.SessionID{Node: p.id, Epoch: 1, Seq: 1}, Producer: nsqd("one").ID()})
	if a := p.do("PUT /v1/nsqds/one:4150?drain=false"); a.status != 200 {
		t.Errorf("of one that is gone: %d %s", a.status, a.body)
	}
}

func TestLongPollFailsSoonAfterTheQuorumIsLost(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p, waiting := waitingPeer(t, on(network), failsFast)
		c := p.client(t)
		c.ask("/lookup?topic=t&index=1&wait=1m")
		testutil.Eventually(t, waiting(1))
		p.loseQuorum(time.Second)
		lost := time.Now()
		if status, _, _ := c.answer(); status != 503 || time.Since(lost) > time.Second {
			t.Errorf("got %d after %v, want 503 within a second", status, time.Since(lost))
		}
	})
}
