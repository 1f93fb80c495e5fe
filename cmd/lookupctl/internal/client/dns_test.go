package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/periodic"
)

// clusterName is among the names in httptest's certificate. The tests never resolve it in real DNS.
const clusterName = "example.com"

// fakeNetwork has one DNS name, and connects each of its addresses to a test server.
type fakeNetwork struct {
	t       *testing.T
	ips     []netip.Addr
	servers map[string]string // servers maps an IP address to a listener's address. Others refuse connections.
	dials   atomic.Int32
	lookups atomic.Int32

	mu       sync.Mutex
	requests []string // requests has the IP address at which each request arrived.
}

func newFakeNetwork(t *testing.T, ips ...string) *fakeNetwork {
	n := &fakeNetwork{t: t, servers: map[string]string{}}
	for _, ip := range ips {
		n.ips = append(n.ips, netip.MustParseAddr(ip))
	}
	return n
}

func (n *fakeNetwork) server(ip string, handler http.HandlerFunc) *httptest.Server {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n.mu.Lock()
		n.requests = append(n.requests, ip)
		n.mu.Unlock()
		handler(w, r)
	}))
	n.t.Cleanup(server.Close)
	n.servers[ip] = server.Listener.Addr().String()
	return server
}

// dial stays with the first address of the name that accepts a connection, as net.Dialer does.
func (n *fakeNetwork) dial(ctx context.Context, network, address string) (net.Conn, error) {
	n.dials.Add(1)
	host, _, _ := net.SplitHostPort(address)
	for _, ip := range n.ips {
		matches := host == ip.String() || host == clusterName || host == "localhost"
		if listener := n.servers[ip.String()]; matches && listener != "" {
			return new(net.Dialer).DialContext(ctx, network, listener)
		}
	}
	return nil, syscall.ECONNREFUSED
}

func (n *fakeNetwork) client(addresses ...string) *Client {
	lookup := func(context.Context, string) ([]netip.Addr, error) {
		n.lookups.Add(1)
		return n.ips, nil
	}
	transport := &http.Transport{DialContext: n.dial}
	return &Client{Addresses: addresses, Timeout: time.Minute, Transport: transport, DNS: NewDNS(lookup)}
}

func (n *fakeNetwork) wantRequests(want ...string) {
	n.t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Equal(n.requests, want) {
		n.t.Errorf("requests arrived at %v, want %v", n.requests, want)
	}
}

func echoHost(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.Host) }

func freeze(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func dropConnection(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func noQuorum(w http.ResponseWriter, _ *http.Request) {
	w.WriteHeader(http.StatusServiceUnavailable)
	_ = json.NewEncoder(w).Encode(api.Error{Code: api.CodeNoQuorum})
}

func reportState(state api.State) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(api.Status{State: state}) }
}

func TestFailoverTriesEachAddressOfName(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		method string
		first  http.HandlerFunc
	}{
		"read, no quorum":     {http.MethodGet, noQuorum},
		"read, frozen":        {http.MethodGet, freeze},
		"read, response lost": {http.MethodGet, dropConnection},
		"write, no quorum":    {http.MethodPost, noQuorum},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newFakeNetwork(t, "192.0.2.1", "192.0.2.2", "192.0.2.3") // The second peer is down.
			n.server("192.0.2.1", test.first).Start()
			n.server("192.0.2.3", echoHost).Start()
			c := n.client(clusterName)
			c.Timeout = 6 * time.Second
			r, err := c.Do(t.Context(), test.method, "/", nil)
			if want := clusterName + ":4161"; err != nil || string(r.Body) != want || r.Peer != want {
				t.Errorf("got Host %q from peer %q: %v", r.Body, r.Peer, err)
			}
			n.wantRequests("192.0.2.1", "192.0.2.3")
		})
	}
}

func TestLostWriteIsNotRetriedAtAnotherAddress(t *testing.T) {
	t.Parallel()
	n := newFakeNetwork(t, "192.0.2.1", "192.0.2.2")
	n.server("192.0.2.1", dropConnection).Start()
	n.server("192.0.2.2", echoHost).Start()
	_, err := n.client(clusterName).Do(t.Context(), http.MethodPost, "/", nil)
	if !strings.Contains(fmt.Sprint(err), "may have been applied") {
		t.Errorf("got %v", err)
	}
	n.wantRequests("192.0.2.1")
}

func TestCertificateIsVerifiedAgainstName(t *testing.T) {
	t.Parallel()
	// The certificate is valid for 127.0.0.1, but not for 192.0.2.2.
	n := newFakeNetwork(t, "127.0.0.1", "192.0.2.2")
	first := n.server("127.0.0.1", noQuorum)
	first.StartTLS()
	n.server("192.0.2.2", echoHost).StartTLS()
	get := func(host string) error {
		c := n.client("https://" + host)
		c.Transport.TLSClientConfig = first.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
		_, err := c.Do(t.Context(), http.MethodGet, "/", nil)
		return err
	}
	if err := get(clusterName); err != nil {
		t.Error(err)
	}
	if err := get("other.test"); !strings.Contains(fmt.Sprint(err), "not other.test") {
		t.Errorf("with a name that the certificate lacks: %v", err)
	}
	n.wantRequests("127.0.0.1", "192.0.2.2")
}

func TestRetryFromLoopbackStaysWithPeer(t *testing.T) {
	t.Parallel()
	n := newFakeNetwork(t, "127.0.0.1", "192.0.2.2")
	var refused atomic.Bool
	server := n.server("127.0.0.1", func(w http.ResponseWriter, _ *http.Request) {
		if !refused.Swap(true) {
			w.WriteHeader(http.StatusForbidden)
		}
	})
	server.Start()
	port := server.Listener.Addr().(*net.TCPAddr).Port
	if _, err := n.client(fmt.Sprint("lookupd.invalid:", port)).Do(t.Context(), http.MethodPost, "/", nil); err != nil {
		t.Error(err)
	}
	n.wantRequests("127.0.0.1", "127.0.0.1")
}

func TestEachPeerGetsOneRequest(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		host      string
		ips, want []string
	}{
		"localhost":        {"localhost", []string{"::1", "127.0.0.1", "127.0.0.2"}, []string{"::1"}},
		"dual-stack peer":  {clusterName, []string{"2001:db8::1", "192.0.2.1"}, []string{"2001:db8::1"}},
		"repeated address": {clusterName, []string{"192.0.2.1", "::ffff:192.0.2.1"}, []string{"192.0.2.1"}},
		"dual-stack peers": {
			clusterName,
			[]string{"192.0.2.1", "192.0.2.2", "2001:db8::1", "2001:db8::2"},
			[]string{"192.0.2.1", "192.0.2.2"},
		},
		"peers of either IP version": {
			clusterName,
			[]string{"2001:db8::1", "192.0.2.2", "192.0.2.3"},
			[]string{"2001:db8::1", "192.0.2.2", "192.0.2.3"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newFakeNetwork(t, test.ips...)
			for _, ip := range test.want {
				n.server(ip, noQuorum).Start()
			}
			// The remaining addresses lead to the same peers, which would record a repeated request.
			for i, ip := range test.ips {
				n.servers[ip] = n.servers[test.want[i%len(test.want)]]
			}
			c := n.client(test.host)
			if _, err := c.Do(t.Context(), http.MethodPost, "/", nil); !errors.Is(err, ErrNoQuorum) {
				t.Errorf("got %v", err)
			}
			n.wantRequests(test.want...)
		})
	}
}

func TestDialDualStack(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		primary, fallback string
		connects          bool
		after             time.Duration
	}{
		{"accepts", "hangs", true, 0},
		{"refuses", "accepts", true, 0},
		{"hangs", "accepts", true, fallbackDelay},
		{"is slow", "refuses", true, time.Second},
		{"refuses", "refuses", false, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			dial := func(ctx context.Context, _, behaviour string) (net.Conn, error) {
				switch behaviour {
				case "refuses":
					return nil, syscall.ECONNREFUSED
				case "hangs":
					<-ctx.Done()
				case "is slow":
					periodic.Sleep(ctx, time.Second)
				}
				if ctx.Err() != nil {
					return nil, ctx.Err()
				}
				conn, _ := net.Pipe()
				return conn, nil
			}
			start := time.Now()
			conn, err := dialDualStack(t.Context(), dial, "tcp", test.primary, test.fallback)
			if (conn != nil) != test.connects || (err == nil) != test.connects || time.Since(start) != test.after {
				t.Errorf("%+v: got %v, %v after %v", test, conn, err, time.Since(start))
			}
		})
	}
}

func TestProxyResolvesName(t *testing.T) {
	t.Parallel()
	n := newFakeNetwork(t, "192.0.2.1", "192.0.2.9")
	n.server("192.0.2.9", noQuorum).Start()
	c := n.client(clusterName)
	c.Transport.Proxy = http.ProxyURL(&url.URL{Scheme: "http", Host: "192.0.2.9:3128"})
	if _, err := c.Do(t.Context(), http.MethodGet, "/", nil); !errors.Is(err, ErrNoQuorum) || n.lookups.Load() != 0 {
		t.Errorf("got %v after %d DNS lookups", err, n.lookups.Load())
	}
	n.wantRequests("192.0.2.9")
}

func TestInternationalNameIsDialedAsPunycode(t *testing.T) {
	t.Parallel()
	n := newFakeNetwork(t, "192.0.2.1")
	n.server("192.0.2.1", echoHost).Start()
	c := n.client("bücher.example")
	c.DNS = NewDNS(func(_ context.Context, host string) ([]netip.Addr, error) {
		return nil, &net.DNSError{Name: host, IsNotFound: true} // A resolver does not convert the name.
	})
	c.Transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		return n.dial(ctx, network, strings.Replace(address, "xn--bcher-kva.example", clusterName, 1))
	}
	if _, err := c.Do(t.Context(), http.MethodGet, "/", nil); err != nil {
		t.Error(err)
	}
	n.wantRequests("192.0.2.1")
}

func TestSystemLookupKeepsTheZoneOfALinkLocalAddress(t *testing.T) {
	t.Parallel()
	const address = "fe80::5%eth0" // An IP address resolves to itself, as it would from the hosts file.
	ips, err := SystemLookup(t.Context(), address)
	if err != nil || len(ips) != 1 || ips[0].String() != address {
		t.Errorf("got %v, %v", ips, err)
	}
}

func TestHungLookupLeavesTimeForNextAddress(t *testing.T) {
	t.Parallel()
	n := newFakeNetwork(t, "192.0.2.1")
	n.server("192.0.2.1", echoHost).Start()
	c := n.client("hangs.test", "192.0.2.1")
	c.Timeout = 4 * time.Second
	c.DNS = NewDNS(func(ctx context.Context, _ string) ([]netip.Addr, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	})
	if _, err := c.Do(t.Context(), http.MethodGet, "/", nil); err != nil {
		t.Error(err)
	}
}

// slowDNSClient returns a client whose name server takes delay for each lookup, in the time of synctest. lookups counts
// those of the transport too. No peer accepts a connection, so a request that gets so far fails with ECONNREFUSED.
func slowDNSClient(delay time.Duration, lookups *atomic.Int32, ips ...netip.Addr) *Client {
	lookup := func(_ context.Context, host string) ([]netip.Addr, error) {
		lookups.Add(1)
		time.Sleep(delay)
		if len(ips) == 0 {
			return nil, &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
		}
		return ips, nil
	}
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		if strings.HasPrefix(address, clusterName) {
			if _, err := lookup(ctx, clusterName); err != nil {
				return nil, err
			}
		}
		return nil, syscall.ECONNREFUSED
	}
	return &Client{
		Addresses: []string{clusterName}, Timeout: 5 * time.Second,
		Transport: &http.Transport{DialContext: dial}, DNS: NewDNS(lookup),
	}
}

func TestNameIsResolvedOnceForARequest(t *testing.T) {
	t.Parallel()
	for want, ips := range map[string][]netip.Addr{
		"connection refused": {netip.MustParseAddr("192.0.2.1")},
		"no such host":       nil,
	} {
		synctest.Test(t, func(t *testing.T) {
			var lookups atomic.Int32
			_, err := slowDNSClient(3*time.Second, &lookups, ips...).Do(t.Context(), http.MethodGet, "/", nil)
			if !strings.Contains(fmt.Sprint(err), want) || lookups.Load() != 1 {
				t.Errorf("got %v after %d DNS lookups, want %s after one", err, lookups.Load(), want)
			}
			time.Sleep(time.Minute) // This lets a second lookup end.
		})
	}
}

func TestSlowLookupIsBlamedAndServesTheNextRequest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var lookups atomic.Int32
		c := slowDNSClient(8*time.Second, &lookups, netip.MustParseAddr("192.0.2.1"))
		_, err := c.Do(t.Context(), http.MethodGet, "/", nil)
		if got := fmt.Sprint(err); !strings.Contains(got, "DNS is slow") || strings.Contains(got, "running") {
			t.Errorf("the first request: %s", got)
		}
		_, err = c.Do(t.Context(), http.MethodGet, "/", nil)
		if !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("the second request: %v", err)
		}

		// A later lookup times out too. The request after that does not wait for it, because it knows an address.
		time.Sleep(time.Minute)
		c.Timeout = time.Second
		_, _ = c.Do(t.Context(), http.MethodGet, "/", nil)
		if _, err := c.Do(t.Context(), http.MethodGet, "/", nil); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("with a known address: %v", err)
		}
		time.Sleep(time.Minute) // This lets the lookup end.
	})
}

func TestNextRequestDoesNotWaitForALostLookup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var lookups atomic.Int32
		c := slowDNSClient(0, new(atomic.Int32))
		c.DNS = NewDNS(func(ctx context.Context, _ string) ([]netip.Addr, error) {
			if lookups.Add(1) == 1 {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return []netip.Addr{netip.MustParseAddr("192.0.2.1")}, nil
		})
		c, err := c.PrepareWrite(t.Context())
		if err == nil {
			_, err = c.Do(t.Context(), http.MethodPost, "/", nil)
		}
		if !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("got %v", err)
		}
		time.Sleep(lookupTimeout) // This lets the first lookup end.
	})
}

func TestSlowLookupOfTheTransportIsBlamed(t *testing.T) {
	t.Parallel()
	nameServer, err := net.ListenPacket("udp", "127.0.0.1:0") // It never responds.
	if err != nil {
		t.Fatal(err)
	}
	defer nameServer.Close()
	dialer := net.Dialer{Resolver: &net.Resolver{
		PreferGo: true,
		Dial: func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("udp", nameServer.LocalAddr().String())
		},
	}}
	transport := &http.Transport{DialContext: dialer.DialContext}
	c := Client{Addresses: []string{"lookupd.test"}, Timeout: 2 * time.Second, Transport: transport}
	_, err = c.OnePeer().Do(t.Context(), http.MethodGet, "/", nil)
	if !strings.Contains(fmt.Sprint(err), "DNS is slow") {
		t.Errorf("got %v", err)
	}
}

func TestConnectionsToEachPeerAreReused(t *testing.T) {
	t.Parallel()
	n := newFakeNetwork(t, "192.0.2.1", "192.0.2.2")
	n.server("192.0.2.1", noQuorum).Start()
	n.server("192.0.2.2", echoHost).Start()
	c := n.client(clusterName)
	for range 3 {
		if _, err := c.Do(t.Context(), http.MethodGet, "/", nil); err != nil {
			t.Fatal(err)
		}
	}
	if dials := n.dials.Load(); dials != 2 {
		t.Errorf("got %d dials, want 2", dials)
	}
}

func TestResolveCachesAndKeepsOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var records string
		dns := NewDNS(func(context.Context, string) (ips []netip.Addr, _ error) {
			if records == "" {
				return nil, errors.New("no name server responds")
			}
			for ip := range strings.FieldsSeq(records) {
				ips = append(ips, netip.MustParseAddr(ip))
			}
			return ips, nil
		})
		for i, step := range []struct {
			wait          time.Duration
			records, want string // No records mean that the lookup fails.
		}{
			{0, "::1 ::2 ::3", "[::1 ::2 ::3]"},
			{dnsTTL / 2, "::4", "[::1 ::2 ::3]"},
			{dnsTTL, "::4 ::3 ::1", "[::1 ::3 ::4]"},
			{dnsTTL, "", "[::1 ::3 ::4]"},
		} {
			time.Sleep(step.wait)
			records = step.records
			if got, err := dns.resolve(t.Context(), clusterName); err != nil || fmt.Sprint(got) != step.want {
				t.Errorf("step %d: got %s, %v; want %s", i, got, err, step.want)
			}
		}
	})
}

func TestPreferQuorumTriesEachAddressOfName(t *testing.T) {
	t.Parallel()
	n := newFakeNetwork(t, "192.0.2.1", "192.0.2.2", "192.0.2.3")
	n.server("192.0.2.1", reportState(api.StateNoQuorum)).Start()
	n.server("192.0.2.2", freeze).Start()
	n.server("192.0.2.3", reportState(api.StateDegraded)).Start()
	c := n.client(clusterName)
	c.Timeout = 6 * time.Second
	c, skipped := c.PreferQuorum(t.Context())
	if !slices.Equal(skipped, []string{"example.com (192.0.2.1)"}) || c.First() != "example.com (192.0.2.3)" {
		t.Errorf("skipped %q for %q", skipped, c.First())
	}
	if status, _, err := c.Status(t.Context()); err != nil || status.State != api.StateDegraded {
		t.Errorf("got state %q: %v", status.State, err)
	}
}

func TestPeerThatRestartsDuringTheCheckStillGetsTheWrite(t *testing.T) {
	t.Parallel()
	n := newFakeNetwork(t, "192.0.2.1", "192.0.2.2")
	n.server("192.0.2.2", noQuorum).Start()
	c, err := n.client("192.0.2.1", "192.0.2.2").PrepareWrite(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	n.server("192.0.2.1", echoHost).Start()
	if _, err := c.Do(t.Context(), http.MethodPost, "/", nil); err != nil {
		t.Error(err)
	}
}
