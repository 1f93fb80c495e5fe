package httpapi_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/clients"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestOnlyConsumersTimeOutInTheQueue(t *testing.T) {
	t.Parallel()
	recorder, reg := clients.NewRecorder(), prometheus.NewRegistry()
	p := serveSeeded(t, func(c *httpapi.Config) {
		c.Timeouts().QueueTimeout = -1 // Any wait is too long.
		c.Clients, c.OnNoQuorumStale = recorder, true
		c.Metrics, c.Counters = promhttp.HandlerFor(reg, promhttp.HandlerOpts{}), httpapi.NewMetrics(reg)
	})
	wantUnavailable(t, p, "GET /lookup?topic=t", api.CodeOverloaded)
	wantClients(t, recorder, "consumer t refused limit")
	for _, path := range []string{"/topics", "/nodes", "/v1/nsqds", "/v1/watch?topic=t", "/v1/events", "/unknown"} {
		if a := p.do("GET " + path); a.header.Get(api.HeaderError) != api.CodeOverloaded {
			t.Errorf("%s: %+v", path, a)
		}
	}
	for _, request := range []string{
		"GET /channels?topic=t", "GET /ping", "GET /readyz?quorum", "GET /v1/status", "GET /v1/topics",
		"POST /channel/create?topic=t&channel=new",
	} {
		if a := p.do(request); a.status != http.StatusOK {
			t.Errorf("%s: %+v", request, a)
		}
	}
	if a := p.do("GET /lookup?topic=t", "User-Agent: "+api.UserAgent); a.status != http.StatusOK {
		t.Errorf("lookupctl's lookup: %+v", a)
	}
	const refusals = `lookupd_refused_total{listener="http",reason="overload"} 7`
	if a := p.do("GET /metrics"); !strings.Contains(a.body, refusals) {
		t.Errorf("the metrics lack %s:\n%s", refusals, a.body)
	}
}

// busyHost is a host that has no CPU time for a while whenever the request queue yields through its pipe.
type busyHost struct {
	*memnet.Host
	io.WriteCloser
	delay time.Duration
}

func (h *busyHost) Pipe() (r io.ReadCloser, _ io.WriteCloser, err error) {
	r, h.WriteCloser, err = h.Host.Pipe()
	return r, h, err
}

func (h *busyHost) Write(b []byte) (int, error) {
	b = bytes.Clone(b)
	time.AfterFunc(h.delay, func() { _, _ = h.WriteCloser.Write(b) })
	return len(b), nil
}

func TestConsumerWaitsForCPUTimeForFiveSeconds(t *testing.T) {
	t.Parallel()
	for delay, want := range map[time.Duration]string{
		5*time.Second - transit: "", 5*time.Second + transit: api.CodeOverloaded,
	} {
		memnet.Run(t, func(t *testing.T, network *memnet.Network) {
			p := serveOne(t, func(c *httpapi.Config) { c.Stack = &busyHost{Host: network.Host("peer"), delay: delay} })
			var a answer
			for began := time.Now(); time.Since(began) < delay; { // The first requests pass without waiting.
				a = p.do("GET /info")
			}
			if a.header.Get(api.HeaderError) != want {
				t.Errorf("after %v in the queue: got %+v", delay, a)
			}
		})
	}
}

func TestOverloadedPeerStillSaysThatItRequiresHTTPS(t *testing.T) {
	t.Parallel()
	p, _, _ := serveTLS(t, func(c *httpapi.Config) { c.Timeouts().QueueTimeout = -1 })
	for _, path := range []string{"/", "/v1/", "/info"} {
		if a := p.do("GET " + path); !contains(a.body, api.CodeTLSRequired) {
			t.Errorf("%s: got %d %s", path, a.status, a.body)
		}
	}
}

// observedNode counts barriers and views. Its barriers fail with failure, if that is set. Otherwise each one returns
// only after it has received from finish, unless that is nil.
type observedNode struct {
	*fakeNode
	barriers, views atomic.Int64
	failure         error
	finish          chan struct{}
}

func (n *observedNode) Await(ctx context.Context, c cluster.Consistency) (cluster.ReadInfo, error) {
	info, err := n.fakeNode.Await(ctx, c)
	if c == cluster.Stale {
		return info, err
	}
	n.barriers.Add(1)
	if n.finish != nil {
		<-n.finish
	}
	if n.failure != nil {
		return info, n.failure
	}
	return info, err
}

func (n *observedNode) View(fn func(*store.View) error) error {
	n.views.Add(1)
	return n.fakeNode.View(fn)
}

func serveObserved(t *testing.T, n *observedNode, adjust ...func(*httpapi.Config)) *peer {
	t.Helper()
	n.fakeNode = newFakeCluster(t, "a").peers[0]
	p := serve(t, n.fakeNode, append(adjust, func(c *httpapi.Config) { c.Cluster = n })...)
	p.cluster.propose(p.id, registry.CreateChannel{Topic: "t", Channel: "old"})
	return p
}

func TestReadsFallBackWhileThePeerLags(t *testing.T) {
	t.Parallel()
	for _, stale := range []bool{false, true} {
		n := &observedNode{failure: fmt.Errorf("%w: it lags", cluster.ErrOverloaded)}
		p := serveObserved(t, n, func(c *httpapi.Config) { c.OnNoQuorumStale = stale })
		for path, fallsBack := range map[string]bool{
			"/channels?topic=t": true, "/lookup?topic=t": stale, "/channels?topic=t&consistency=linearizable": false,
		} {
			if !fallsBack {
				wantUnavailable(t, p, "GET "+path, api.CodeOverloaded)
			} else if a := p.do("GET " + path); !contains(a.body, `["old"]`) || a.header.Get(api.HeaderStale) == "" {
				t.Errorf("%s with stale=%t: %+v", path, stale, a)
			}
		}
	}
}

// oneSlot makes a consumer wait while another connection is open.
func oneSlot(c *httpapi.Config) { c.MaxConnectionsPerAddress = 1 }

// sendWhileFull sends a request that finds no slot, and returns once it waits for one.
func sendWhileFull(t *testing.T, p *peer, path string) net.Conn {
	t.Helper()
	conn := p.dial()
	t.Cleanup(func() { _ = conn.Close() })
	ask(t, conn, path)
	testutil.Eventually(t, func() error {
		if n := p.server.WaitingForSlots(); n != 1 {
			return fmt.Errorf("%d requests wait for a slot", n)
		}
		return nil
	})
	return conn
}

func (n *observedNode) hasBegunBarrier() error {
	if got := n.barriers.Load(); got != 1 {
		return fmt.Errorf("%d barriers have begun", got)
	}
	return nil
}

func TestWaitingRequestUsesALaterBarrier(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		n := &observedNode{}
		p := serveObserved(t, n, on(network), oneSlot)
		holder := p.dial()
		waiter := sendWhileFull(t, p, "/lookup?topic=t")
		if a := p.do("GET /channels?topic=t"); a.status != http.StatusOK {
			t.Fatalf("/channels: %+v", a)
		}
		_ = holder.Close()
		if a := readResponse(t, waiter, "GET"); a.status != http.StatusOK || a.closed || n.barriers.Load() != 1 {
			t.Errorf("after %d barriers: %+v", n.barriers.Load(), a)
		}
	})
}

func TestWaitingRequestDoesNotUseAnEarlierBarrier(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		n := &observedNode{finish: make(chan struct{})}
		p := serveObserved(t, n, on(network), oneSlot)
		holder := p.dial()
		ask(t, holder, "/lookup?topic=t")
		testutil.Await(t, func() { n.finish <- struct{}{} }, "the lookup to run a barrier")
		readResponse(t, holder, "GET") // The cache now has the old response.

		n.barriers.Store(0)
		ask(t, holder, "/lookup?topic=t")
		testutil.Eventually(t, n.hasBegunBarrier)
		p.cluster.propose(p.id, registry.CreateChannel{Topic: "t", Channel: "new"})
		waiter := sendWhileFull(t, p, "/lookup?topic=t")
		close(n.finish)
		readResponse(t, holder, "GET")
		_ = holder.Close()
		if a := readResponse(t, waiter, "GET"); !contains(a.body, `"new"`) {
			t.Errorf("the response lacks a write that was acknowledged before the request: %+v", a)
		}
	})
}

func TestRequestWhoseClientHasLeftReadsNothing(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		n := &observedNode{}
		p := serveObserved(t, n, on(network), oneSlot)
		holder := p.dial()
		defer holder.Close()
		waiter := sendWhileFull(t, p, "/lookup?topic=t")
		views := n.views.Load()
		closeWrite(t, waiter)
		a := readResponse(t, waiter, "GET")
		if a.status != http.StatusServiceUnavailable || n.barriers.Load() > 0 || n.views.Load() > views {
			t.Errorf("after %d barriers and %d views: %+v", n.barriers.Load(), n.views.Load()-views, a)
		}
	})
}

func TestAbandonedScanIsDropped(t *testing.T) {
	t.Parallel()
	for waited, want := range map[time.Duration]string{
		time.Second - transit: "", time.Second + transit: api.CodeOverloaded,
	} {
		memnet.Run(t, func(t *testing.T, network *memnet.Network) {
			n := &observedNode{finish: make(chan struct{})}
			conn := serveObserved(t, n, on(network)).dial()
			defer conn.Close()
			ask(t, conn, "/nodes")
			closeWrite(t, conn)
			time.Sleep(waited)
			close(n.finish)
			if a := readResponse(t, conn, "GET"); a.header.Get(api.HeaderError) != want {
				t.Errorf("after %v: got %+v", waited, a)
			}
		})
	}
}

func TestClientThatClosesItsSendingSideGetsItsResponse(t *testing.T) {
	t.Parallel()
	p := serveSeeded(t)
	for range 100 { // Some of these wait in the queue.
		conn := p.dial()
		ask(t, conn, "/nodes")
		if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
			t.Fatal(err)
		}
		if a := readResponse(t, conn, "GET"); a.status != http.StatusOK {
			t.Fatalf("got %+v", a)
		}
		_ = conn.Close()
	}
}

func TestLongPollsAreClosedWhenNSQDsLackMemory(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		var overloaded atomic.Bool
		p, waiting := waitingPeer(t, on(network), func(c *httpapi.Config) {
			c.MaxConnections, c.Overloaded = few, overloaded.Load
		})
		for range 2 {
			conn := p.dial()
			defer conn.Close()
			ask(t, conn, "/v1/events")
		}
		testutil.Eventually(t, waiting(2))
		overloaded.Store(true)
		testutil.Eventually(t, waiting(1)) // A thirty-second of the slots remains.
	})
}
