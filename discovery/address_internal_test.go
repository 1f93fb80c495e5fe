package discovery

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// staticResolver gives every name the same addresses, in the same order. It fails if it has none.
type staticResolver []string

func (r staticResolver) LookupHost(context.Context, string) ([]string, error) {
	if len(r) == 0 {
		return nil, errors.New("no such host")
	}
	return r, nil
}

func TestEachAddressOfANameIsTried(t *testing.T) {
	t.Parallel()
	// The certificate of httptest is valid for example.com, which the dialer below keeps off the network.
	serveTLS := func(handler http.HandlerFunc) *httptest.Server {
		server := httptest.NewTLSServer(handler)
		t.Cleanup(server.Close)
		return server
	}
	healthy := serveTLS(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != "example.com:4161" {
			t.Errorf("got the host %q", r.Host)
		}
		w.Header().Set("X-Lookupd-Index", "1")
		fmt.Fprint(w, `{"producers":[{"broadcast_address":"a","tcp_port":1}]}`)
	})
	peers := map[string]*httptest.Server{
		"192.0.2.1": serveTLS(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }),
		"192.0.2.2": serveTLS(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(503) }),
		"192.0.2.3": healthy,
	}
	peers["example.com"] = peers["192.0.2.1"]
	transport := healthy.Client().Transport.(*http.Transport).Clone()
	transport.DialContext = func(_ context.Context, network, target string) (net.Conn, error) {
		return net.Dial(network, peers[strings.TrimSuffix(target, ":4161")].Listener.Addr().String())
	}
	w, err := NewWatcher("orders", Options{Client: &http.Client{Transport: transport}}, "https://example.com:4161")
	if err != nil {
		t.Fatal(err)
	}
	defer w.closeIdleConnections()
	polls := &http.Client{Transport: &pollTransport{ctx: context.Background(), addresses: w.addresses}}

	// The second round shows that the addresses survive an outage of the DNS.
	for _, resolver := range []staticResolver{{"192.0.2.1", "192.0.2.2", "192.0.2.3"}, nil} {
		w.addresses[0].resolver, w.addresses[0].resolvedAt = resolver, time.Time{}
		if list, err := w.lookup(context.Background()); err != nil || len(list.NSQDs) != 1 {
			t.Errorf("the package's lookup: got %+v, %v", list, err)
		}
		response, err := polls.Get("https://example.com:4161/lookup?topic=orders")
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			t.Errorf("go-nsq's poll: got %s", response.Status)
		}
	}
}

func TestCopyOfAPlainTransportSpeaksHTTP2(t *testing.T) {
	t.Parallel()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	host, port, err := net.SplitHostPort(server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	transport := dialOnly(&http.Transport{}, "example.com", host)
	defer transport.CloseIdleConnections()
	transport.TLSClientConfig.RootCAs = server.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	response, err := (&http.Client{Transport: transport}).Get("https://example.com:" + port)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.ProtoMajor != 2 {
		t.Errorf("got %s", response.Proto)
	}
}
