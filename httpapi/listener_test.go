package httpapi_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

const few = 32

// crowded starts a server with a low connection limit. Its reads block until slow is closed.
func crowded(t *testing.T, adjust ...func(*httpapi.Config)) *peer {
	t.Helper()
	n := newFakeCluster(t, "a").peers[0]
	n.slow = make(chan struct{})
	reg := prometheus.NewRegistry()
	return serve(t, n, append([]func(*httpapi.Config){neverTimesOut, func(c *httpapi.Config) {
		c.MaxConnections, c.MaxConnectionsPerAddress = few, few
		c.Metrics, c.Counters = promhttp.HandlerFor(reg, promhttp.HandlerOpts{}), httpapi.NewMetrics(reg)
	}}, adjust...)...)
}

// ask sends a GET on an open connection.
func ask(t *testing.T, conn net.Conn, path string) {
	t.Helper()
	if _, err := io.WriteString(conn, "GET "+path+" HTTP/1.1\r\nHost: a\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
}

// occupy fills connection slots with blocked requests.
func occupy(t *testing.T, p *peer, places int) {
	t.Helper()
	for i := range places {
		conn := p.dial()
		t.Cleanup(func() { _ = conn.Close() })
		ask(t, conn, "/topics")
		testutil.Eventually(t, func() error {
			if n := p.reading.Load(); n <= int64(i) {
				return fmt.Errorf("%d are served", n)
			}
			return nil
		})
	}
}

func TestListenerEvictsLongestIdleConnection(t *testing.T) {
	t.Parallel()
	for name, adjust := range map[string]func(*httpapi.Config){
		"per address": func(c *httpapi.Config) { c.MaxConnectionsPerAddress = 3 },
		"in all":      func(c *httpapi.Config) { c.MaxConnections = 3 },
	} {
		t.Run(name, func(t *testing.T) {
			memnet.Run(t, func(t *testing.T, network *memnet.Network) {
				p := crowded(t, on(network), adjust)
				defer close(p.slow)
				busy := p.dial()
				defer busy.Close()
				ask(t, busy, "/topics")
				testutil.Eventually(t, p.isReading)
				var idle [2]net.Conn
				for _, i := range []int{0, 1, 0} { // Now the second connection has been idle longest.
					if idle[i] == nil {
						idle[i] = p.dial()
						defer idle[i].Close()
					}
					ask(t, idle[i], "/ping")
					if a := readResponse(t, idle[i], "GET"); a.status != 200 {
						t.Fatal(a)
					}
					testutil.Eventually(t, func() error {
						if n, _ := p.server.Connections(); n != 1 {
							return fmt.Errorf("%d are in use", n)
						}
						return nil
					})
				}
				if a := p.do("GET /info"); a.status != 200 || a.closed {
					t.Errorf("a new one: %+v", a)
				}
				waitClosed(t, idle[1], 5*time.Second)
				ask(t, idle[0], "/ping")
				if a := readResponse(t, idle[0], "GET"); a.status != 200 {
					t.Errorf("the other idle one: %+v", a)
				}
				if a := p.do("GET /metrics"); contains(a.body, "lookupd_idle_connections_closed_total 0\n") {
					t.Error(a.body)
				}
			})
		})
	}
}

func TestPipelinedRequestIsNotEvicted(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p := crowded(t, on(network), func(c *httpapi.Config) { c.MaxConnections = 1 })
		conn := p.dial()
		defer conn.Close()
		const get = "GET %s HTTP/1.1\r\nHost: a\r\n\r\n"
		if _, err := fmt.Fprintf(conn, get+get, "/ping", "/topics"); err != nil {
			t.Fatal(err)
		}
		testutil.Eventually(t, p.isReading)
		began := time.Now()
		if a := p.do("GET /info"); a.status != 503 {
			t.Errorf("another client: %+v", a)
		}
		wantElapsed(t, began, 2*time.Second)
		close(p.slow)
		in := bufio.NewReader(conn)
		for range 2 {
			response, err := http.ReadResponse(in, nil)
			if err != nil {
				t.Fatal(err)
			}
			if body, err := io.ReadAll(response.Body); err != nil || response.StatusCode != 200 || response.Close {
				t.Errorf("%s, closed: %t, %s %v", response.Status, response.Close, body, err)
			}
			response.Body.Close()
		}
	})
}

// This test needs the kernel, which knows whether a request has arrived on a connection that is about to be evicted.
func TestEvictionLosesNoPoll(t *testing.T) {
	const consumers, atOnce, polls = 600, 4, 4000
	for name, test := range map[string]struct {
		places int
		memory bool
	}{
		"places": {8 * atOnce, false},
		"memory": {16 * 8 * atOnce, true},
	} {
		t.Run(name, func(t *testing.T) {
			var memoryHigh atomic.Bool
			p := crowded(t, func(c *httpapi.Config) {
				c.MaxConnections, c.MaxConnectionsPerAddress = test.places, test.places
				c.MemoryLow = func(int) bool { return memoryHigh.Load() }
				c.Timeouts().SlotTimeout, c.Timeouts().MinIdle = 10*time.Millisecond, 0
			})
			close(p.slow)
			p.cluster.propose(p.id, registry.CreateTopic{Topic: "t"})
			clients := make(chan *http.Client, consumers)
			for range consumers {
				transport := &http.Transport{MaxIdleConns: 100, IdleConnTimeout: 90 * time.Second}
				defer transport.CloseIdleConnections()
				client := &http.Client{Transport: transport, Timeout: 10 * time.Second}
				if err := poll(client, "http://"+p.addr+"/lookup?topic=t"); err != nil {
					t.Fatal(err)
				}
				clients <- client
			}
			memoryHigh.Store(test.memory)
			var asked, failed atomic.Int64
			var all sync.WaitGroup
			for range atOnce {
				all.Go(func() {
					for asked.Add(1) <= polls {
						client := <-clients
						if err := poll(client, "http://"+p.addr+"/lookup?topic=t"); err != nil && failed.Add(1) < 5 {
							t.Error(err)
						}
						clients <- client
					}
				})
			}
			all.Wait()
			if n := failed.Load(); n > 0 {
				t.Errorf("%d of %d polls failed", n, polls)
			}
		})
	}
}

func poll(client *http.Client, url string) error {
	response, err := client.Get(url)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if body, err := io.ReadAll(response.Body); err != nil || response.StatusCode != 200 {
		return fmt.Errorf("%s %s %w", response.Status, body, err)
	}
	return nil
}

func TestOnlyConsumersAreRefusedAtTheConnectionLimit(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		limit           func(*httpapi.Config)
		slots           int
		setting, reason string
	}{
		"no places": {func(*httpapi.Config) {}, few, "-max-connections", "connections"},
		"none for the address": {
			func(c *httpapi.Config) { c.MaxConnectionsPerAddress = 2 }, 2, "-max-connections", "connections",
		},
		"no memory": { // A thirty-second of the slots remains.
			func(c *httpapi.Config) { c.MemoryLow = func(int) bool { return true } }, 1, "GOMEMLIMIT", "memory",
		},
	} {
		t.Run(name, func(t *testing.T) {
			memnet.Run(t, func(t *testing.T, network *memnet.Network) {
				p := crowded(t, on(network), test.limit)
				defer close(p.slow)
				occupy(t, p, test.slots)
				wantOnlyConsumersRefused(t, p, test.setting, test.reason)
			})
		})
	}
}

func wantOnlyConsumersRefused(t *testing.T, p *peer, setting, reason string) {
	for range few {
		conn := p.dial()
		defer conn.Close()
	}
	for _, path := range []string{
		"/livez", "/readyz", "/ping", "/metrics", "/v1/status", "/v1/check", "/v1/autopilot",
		"/channels?topic=t&consistency=stale", "/v1/topics?consistency=stale",
	} {
		if a := p.do("GET " + path); a.status != 200 || !a.closed {
			t.Errorf("%s: %+v", path, a)
		}
	}
	for _, request := range []string{
		"GET /lookup?topic=t", "GET /nodes", "GET /v1/nsqds", "GET /lookup?topic=t&wait=1s",
	} {
		a := p.do(request)
		if a.status != 503 || !a.closed || a.header.Get("X-Lookupd-Error") != "OVERLOADED" {
			t.Errorf("%s: %+v", request, a)
		}
		wantLimit(t, a, setting)
	}
	wantTooManyWaits(t, p, setting)
	stream := p.do("GET /v1/events?consistency=stale", "User-Agent: "+api.UserAgent)
	if stream.status != 503 {
		t.Errorf("an operator's stream may keep the reserve: %+v", stream)
	}
	wantLimit(t, stream, setting)
	if a := p.do("GET /metrics"); !contains(a.body, `lookupd_refused_total{listener="http",reason="`+reason+`"}`) {
		t.Error(a.body)
	}
}

func TestConnLimiterReleasesSlots(t *testing.T) {
	t.Parallel()
	p := crowded(t)
	close(p.slow)
	for i := range 200 {
		conn := p.dial()
		switch i % 4 {
		case 0:
			ask(t, conn, "/ping")
		case 1:
			ask(t, conn, "/ping")
			_ = readResponse(t, conn, "GET")
		case 2:
			_, _ = io.WriteString(conn, "GET /pi")
		}
		_ = conn.Close()
	}
	testutil.Eventually(t, func() error {
		if a := p.do("GET /metrics"); !contains(a.body, `lookupd_connections{listener="http"} 1`+"\n") {
			return fmt.Errorf("%s", a.body)
		}
		return nil
	})
	if inUse, from := p.server.Connections(); inUse > 1 || from > 1 {
		t.Errorf("%d in use, %d from one address", inUse, from)
	}
}
