package discovery

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

// newIdleConsumer returns a consumer that is not connected. The test stops it at its end.
func newIdleConsumer(t *testing.T) *nsq.Consumer {
	t.Helper()
	config := nsq.NewConfig()
	config.Logger = nil
	consumer, err := nsq.NewConsumer("orders", "c", config)
	if err != nil {
		t.Fatal(err)
	}
	consumer.AddHandler(nsq.HandlerFunc(func(*nsq.Message) error { return nil }))
	t.Cleanup(consumer.Stop)
	return consumer
}

// newPeerWithoutQuorum returns a server whose response accepts the client, but does not end a search.
func newPeerWithoutQuorum(t *testing.T) *httptest.Server {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(headerError, codeNoQuorum)
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	t.Cleanup(server.Close)
	return server
}

func TestPrivateFieldOfGoNSQRevealsTheProgramsClient(t *testing.T) {
	t.Parallel()
	consumer := newIdleConsumer(t)
	if mayHaveOwnClient(consumer) {
		t.Error("a new consumer seems to have a client: check whether go-nsq has renamed lookupdHttpClient")
	}
	consumer.SetLookupdHttpClient(&http.Client{})
	if !mayHaveOwnClient(consumer) {
		t.Error("the client of SetLookupdHttpClient was not noticed")
	}
}

// refusingProxy is a wrapped transport whose proxy refuses one host.
type refusingProxy struct {
	http.RoundTripper
	host string
}

func (p refusingProxy) RoundTrip(request *http.Request) (*http.Response, error) {
	if request.URL.Host == p.host {
		return &http.Response{StatusCode: http.StatusForbidden, Body: http.NoBody, Request: request}, nil
	}
	return p.RoundTripper.RoundTrip(request)
}

// This test replaces http.DefaultTransport, so it must not be parallel.
func TestGoNSQKeepsItsClientIfAWrappedDefaultTransportIsRefused(t *testing.T) {
	const nsqlookupd = "192.0.2.1:4161"
	original := http.DefaultTransport
	t.Cleanup(func() { http.DefaultTransport = original })
	http.DefaultTransport = refusingProxy{RoundTripper: original, host: nsqlookupd}

	addresses, err := parseAddresses([]string{newPeerWithoutQuorum(t).URL, nsqlookupd}, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if canReplacePollClient(newIdleConsumer(t), addresses, "orders") {
		t.Error("go-nsq's polls would get a client that cannot reach the nsqlookupd")
	}
}

// This test replaces http.DefaultTransport, so it must not be parallel.
func TestGoNSQKeepsItsClientIfTheCAsOfTheDefaultTransportRefuseAServer(t *testing.T) {
	original := http.DefaultTransport
	t.Cleanup(func() { http.DefaultTransport = original })
	http.DefaultTransport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: x509.NewCertPool()}}
	gateway := httptest.NewTLSServer(http.NotFoundHandler())
	t.Cleanup(gateway.Close)

	addresses, err := parseAddresses([]string{newPeerWithoutQuorum(t).URL, gateway.URL}, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if canReplacePollClient(newIdleConsumer(t), addresses, "orders") {
		t.Error("go-nsq's polls would get a client that does not trust the gateway")
	}
}

func TestProbeWaitsForNoSilentIPAddressOfANameThatHasAccepted(t *testing.T) {
	t.Parallel()
	peer := newPeerWithoutQuorum(t)
	transport := &http.Transport{DialContext: func(_ context.Context, network, target string) (net.Conn, error) {
		if target == "192.0.2.1:4161" {
			return net.Dial(network, peer.Listener.Addr().String())
		}
		silent, _ := net.Pipe()
		return silent, nil
	}}
	addresses, err := parseAddresses([]string{"example.com:4161"}, Options{Client: &http.Client{Transport: transport}})
	if err != nil {
		t.Fatal(err)
	}
	addresses[0].resolver = staticResolver{"192.0.2.1", "192.0.2.2"}
	began := time.Now()
	if !canReplacePollClient(newIdleConsumer(t), addresses, "orders") {
		t.Error("the acceptance was not counted")
	}
	if took := time.Since(began); took >= idleTimeout {
		t.Errorf("the probe took %v", took)
	}
}

// resolverFunc lets a function be a resolver.
type resolverFunc func(ctx context.Context) ([]string, error)

func (f resolverFunc) LookupHost(ctx context.Context, _ string) ([]string, error) { return f(ctx) }

// A failed query would keep the watcher and the polls from the name's other IP addresses for resolveInterval.
func TestEndOfTheProbeCancelsNoDNSQuery(t *testing.T) {
	t.Parallel()
	peer := newPeerWithoutQuorum(t)
	transport := &http.Transport{DialContext: func(_ context.Context, network, _ string) (net.Conn, error) {
		return net.Dial(network, peer.Listener.Addr().String())
	}}
	options := Options{Client: &http.Client{Transport: transport}}
	addresses, err := parseAddresses([]string{"192.0.2.1:4161", "example.com:4161"}, options)
	if err != nil {
		t.Fatal(err)
	}
	queryErr := make(chan error, 1)
	addresses[1].resolver = resolverFunc(func(ctx context.Context) ([]string, error) {
		<-ctx.Done()
		queryErr <- ctx.Err()
		return nil, ctx.Err()
	})
	canReplacePollClient(newIdleConsumer(t), addresses, "orders")
	if err := <-queryErr; !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the query has ended with %v, want its own timeout", err)
	}
}
