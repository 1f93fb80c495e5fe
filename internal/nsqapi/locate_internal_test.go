package nsqapi

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
)

// These addresses exist only in a fakeNetwork.
const (
	sourceIP, announcedIP     = "192.0.2.1", "198.51.100.1"
	sourceHTTP, announcedHTTP = sourceIP + ":4151", announcedIP + ":4151"
	hostName                  = "example.com" // The certificate of package httptest has this name.
)

// fakeNetwork replaces a Locator's dialer and resolver. It connects only to the test's own servers.
type fakeNetwork struct {
	servers  map[string]*httptest.Server // A nil server drops packets. Other addresses refuse connections.
	resolved []string
	lookups  atomic.Int64 // lookups counts those that may use DNS.

	mu     sync.Mutex
	dialed []string
}

func (n *fakeNetwork) locator(cfg LocatorConfig) *Locator {
	l := NewLocator(cfg)
	l.lookup = func(_ context.Context, _ string, useDNS bool) (ips []netip.Addr, _ error) {
		if useDNS {
			n.lookups.Add(1)
		}
		for _, ip := range n.resolved {
			ips = append(ips, netip.MustParseAddr(ip))
		}
		return ips, nil
	}
	l.transport.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		n.mu.Lock()
		n.dialed = append(n.dialed, address)
		n.mu.Unlock()
		switch server, found := n.servers[address]; {
		case !found:
			return nil, syscall.ECONNREFUSED
		case server == nil:
			<-ctx.Done()
			return nil, ctx.Err()
		default:
			return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
		}
	}
	return l
}

func (n *fakeNetwork) dials() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.dialed)
}

func announcing(host string) registry.ProducerInfo {
	return registry.ProducerInfo{
		RemoteAddress: sourceIP + ":5000", BroadcastAddress: host, Hostname: "h", TCPPort: 4150, HTTPPort: 4151,
	}
}

// emptyNSQD responds like an nsqd without topics that announces host.
func emptyNSQD(host string) http.HandlerFunc {
	bodies := map[string]string{
		"/info": fmt.Sprintf(`{"broadcast_address":%q,"hostname":"h","tcp_port":4150,"start_time":7}`, host),

		"/config/broadcast_tcp_port": "4150",
		"/stats":                     `{"start_time":7,"topics":[]}`,
		"/debug/pprof/goroutine":     "nsq/nsqd.(*NSQD).Main",
	}
	return func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, bodies[r.URL.Path]) }
}

func serve(t *testing.T, h http.HandlerFunc) *httptest.Server {
	t.Helper()
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return server
}

func TestFindTriesBothAddresses(t *testing.T) {
	t.Parallel()
	nsqd, other := serve(t, emptyNSQD(hostName)), serve(t, emptyNSQD("other"))
	const atSource, atAnnounced = "http://" + sourceHTTP, "http://" + hostName + "@" + announcedHTTP
	type servers = map[string]*httptest.Server
	for name, tt := range map[string]struct {
		servers servers
		want    string
	}{
		"source refuses":          {servers{announcedHTTP: nsqd}, atAnnounced},
		"source drops packets":    {servers{sourceHTTP: nil, announcedHTTP: nsqd}, atAnnounced},
		"source has another nsqd": {servers{sourceHTTP: other, announcedHTTP: nsqd}, atAnnounced},
		"IPv6 drops packets":      {servers{"[2001:db8::1]:4151": nil, announcedHTTP: nsqd}, atAnnounced},
		"announced drops packets": {servers{sourceHTTP: nsqd, announcedHTTP: nil}, atSource},
		"other nsqds at both":     {servers{sourceHTTP: other, announcedHTTP: other}, ""},
	} {
		n := &fakeNetwork{servers: tt.servers, resolved: []string{"2001:db8::1", announcedIP}}
		ctx, cancel := context.WithTimeout(t.Context(), requestTimeout)
		got, err := n.locator(LocatorConfig{}).find(ctx, search{Query: Query{NSQD: announcing(hostName)}})
		isRight := got.URL == tt.want && got.atSource == (tt.want == atSource)
		if !isRight || (err != nil) != (tt.want == "") || ctx.Err() != nil {
			t.Errorf("%s: got %+v, %v, with the context error %v; want %+v", name, got, err, ctx.Err(), tt.want)
		}
		cancel()
	}
}

func TestDirectlyReachableNSQDGetsOneConnection(t *testing.T) {
	t.Parallel()
	for _, host := range []string{sourceIP, hostName} {
		n := &fakeNetwork{
			servers: map[string]*httptest.Server{sourceHTTP: serve(t, emptyNSQD(host))}, resolved: []string{sourceIP},
		}
		_, atSource, err := n.locator(LocatorConfig{}).Reach(t.Context(), announcing(host))
		if !atSource || err != nil || len(n.dials()) != 1 {
			t.Errorf("%s: got %t, %v after dialing %v", host, atSource, err, n.dials())
		}
	}
}

func TestRefusedAddressesAreNotDialed(t *testing.T) {
	t.Parallel()
	onlySource := LocatorConfig{Allow: []netip.Prefix{netip.MustParsePrefix(sourceIP + "/32")}}
	for _, tt := range []struct {
		cfg  LocatorConfig
		ips  string
		want error
	}{
		{ips: "169.254.7.7 ::ffff:169.254.7.7 fe80::1 fe80::1%lo", want: errNotUnicast},
		{ips: "224.0.0.1 ff0e::1 255.255.255.255", want: errNotUnicast},
		{ips: "0.0.0.0 :: ::%lo ::ffff:0.0.0.0", want: errNotUnicast},
		{ips: "127.0.0.1 127.1.2.3 ::1 ::1%lo ::ffff:127.0.0.1", want: errRemoteLoopback},
		{cfg: onlySource, ips: announcedIP + " 2001:db8::1", want: errNotAllowed},
		{cfg: LocatorConfig{LoopbackOnly: true}, ips: announcedIP, want: errNotLoopback},
	} {
		for ip := range strings.FieldsSeq(tt.ips) {
			for _, host := range []string{ip, hostName} {
				n := &fakeNetwork{resolved: []string{ip}}
				_, err := n.locator(tt.cfg).Locate(t.Context(), Query{NSQD: announcing(host)})
				if !errors.Is(err, tt.want) || !slices.Equal(n.dials(), []string{sourceHTTP}) {
					t.Errorf("%s at %s: got %v after dialing %v, want %v", host, ip, err, n.dials(), tt.want)
				}
				if tt.cfg.LoopbackOnly && n.lookups.Load() > 0 {
					t.Error("a peer on loopback has used DNS")
				}
			}
		}
	}
}

func TestOnlySomeAddressesOfANameAreDialed(t *testing.T) {
	t.Parallel()
	n := &fakeNetwork{resolved: []string{"127.0.0.1"}}
	for i := range 100 {
		n.resolved = append(n.resolved, fmt.Sprint("198.51.100.", i))
	}
	_, err := n.locator(LocatorConfig{}).Locate(t.Context(), Query{NSQD: announcing(hostName)})
	if err == nil || len(n.dials()) != 1+maxAnnouncedIPs || slices.Contains(n.dials(), "127.0.0.1:4151") {
		t.Errorf("got %v after dialing %v", err, n.dials())
	}
}

func TestErrorRevealsNothingAboutTheAnnouncedAddress(t *testing.T) {
	t.Parallel()
	const want = "http://192.0.2.1:4151/info: connection refused; " +
		"announced address example.com:4151: this nsqd does not respond there"
	for name, servers := range map[string]map[string]*httptest.Server{
		"closed port":  nil,
		"web server":   {announcedHTTP: serve(t, http.NotFound)},
		"another nsqd": {announcedHTTP: serve(t, emptyNSQD("secret"))},
	} {
		n := &fakeNetwork{servers: servers, resolved: []string{announcedIP}}
		_, err := n.locator(LocatorConfig{}).Locate(t.Context(), Query{NSQD: announcing(hostName)})
		if fmt.Sprint(err) != want {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestAnnouncedAddressesAreRateLimitedPerSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeNetwork{resolved: []string{announcedIP}}
		l, client := n.locator(LocatorConfig{}), announcing(hostName)
		expect := func(times int, want error) {
			t.Helper()
			for i := range times {
				if _, err := l.Locate(t.Context(), Query{NSQD: client}); !errors.Is(err, want) {
					t.Fatalf("attempt %d: got %v, want %v", i, err, want)
				}
			}
		}
		expect(announcedBurst, errNotFound)
		expect(10, errRateLimited)
		if got := n.lookups.Load(); got != announcedBurst {
			t.Errorf("%d DNS lookups, want %d", got, announcedBurst)
		}
		time.Sleep(time.Second)
		expect(announcedPerSecond, errNotFound)
		expect(1, errRateLimited)
		client.RemoteAddress = "192.0.2.2:5000"
		expect(1, errNotFound)
	})
}

func TestLocatedURLNeedsNoLookupAndNoUpgrade(t *testing.T) {
	t.Parallel()
	secure := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != hostName+":4152" || r.Header.Get("Authorization") != "" {
			t.Errorf("got a request for %s with the header %v", r.Host, r.Header)
		}
		emptyNSQD(hostName)(w, r)
	}))
	defer secure.Close()
	plain := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"message":"TLS_REQUIRED","https_port":4152}`, http.StatusForbidden)
	})
	roots := x509.NewCertPool()
	roots.AddCert(secure.Certificate())
	for name, tt := range map[string]struct {
		ip      string
		roots   *x509.CertPool
		wantErr error
	}{
		"any certificate":                {ip: announcedIP},
		"certificate for the name":       {ip: announcedIP, roots: roots},
		"the same at the source address": {ip: sourceIP, roots: roots},
		"unknown CA":                     {ip: announcedIP, roots: x509.NewCertPool(), wantErr: errNotFound},
	} {
		n := &fakeNetwork{
			servers:  map[string]*httptest.Server{tt.ip + ":4151": plain, tt.ip + ":4152": secure},
			resolved: []string{tt.ip},
		}
		l := n.locator(LocatorConfig{TLS: &tls.Config{RootCAs: tt.roots}})
		target, err := l.Locate(t.Context(), Query{NSQD: announcing(hostName)})
		if !errors.Is(err, tt.wantErr) {
			t.Errorf("%s: got %v, want %v", name, err, tt.wantErr)
		}
		if err != nil {
			continue
		}
		address := target.URL
		_, err = l.Info(t.Context(), address)
		if err != nil || address != "https://"+hostName+"@"+tt.ip+":4152" || n.lookups.Load() != 1 {
			t.Errorf("%s: got %v at %s after %d lookups", name, err, address, n.lookups.Load())
		}
	}
}

func TestLocatorFollowsNoRedirect(t *testing.T) {
	t.Parallel()
	redirect := serve(t, http.RedirectHandler("http://"+announcedIP+":80/", http.StatusFound).ServeHTTP)
	n := &fakeNetwork{servers: map[string]*httptest.Server{announcedHTTP: redirect}}
	if _, err := n.locator(LocatorConfig{}).Info(t.Context(), announcedHTTP); !HasStatus(err, http.StatusFound) {
		t.Errorf("got %v after dialing %v", err, n.dials())
	}
}

func TestWhereADrainFindsItsNSQD(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		announced, listens, hostname string
		wantErr                      error
	}{
		"at the source address":        {announced: announcedIP, listens: sourceHTTP},
		"outside the allowed networks": {announced: announcedIP, listens: announcedHTTP},
		"by its host name":             {announced: hostName, listens: announcedHTTP},
		"published on the peer's host": {announced: "127.0.0.1", listens: "127.0.0.1:4151"},
		"not at a link-local address":  {announced: "169.254.7.7", listens: "169.254.7.7:4151", wantErr: ErrNoSample},
		"not on another host":          {announced: sourceIP, listens: sourceHTTP, hostname: "x", wantErr: ErrNoSample},
	} {
		n := &fakeNetwork{
			servers:  map[string]*httptest.Server{tt.listens: serve(t, emptyNSQD(tt.announced))},
			resolved: []string{announcedIP},
		}
		nsqd := announcing(tt.announced)
		nsqd.Hostname = cmp.Or(tt.hostname, nsqd.Hostname)
		l := n.locator(LocatorConfig{Allow: []netip.Prefix{netip.MustParsePrefix(sourceIP + "/32")}})
		probe := l.EmptyProbe(func() Query { return Query{NSQD: nsqd} })
		for _, want := range []bool{false, tt.wantErr == nil} {
			if empty, err := probe(t.Context()); empty != want || !errors.Is(err, tt.wantErr) {
				t.Errorf("%s: got %t, %v; want %t, %v", name, empty, err, want, tt.wantErr)
			}
		}
	}
}
