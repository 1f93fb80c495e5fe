package discovery_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
)

// newConsumer returns a consumer of the topic orders. The test stops it at its end.
func newConsumer(t *testing.T, config *nsq.Config) *nsq.Consumer {
	t.Helper()
	consumer, err := nsq.NewConsumer("orders", "c", config)
	if err != nil {
		t.Fatal(err)
	}
	consumer.SetLogger(nil, nsq.LogLevelMax)
	consumer.AddHandler(nsq.HandlerFunc(func(*nsq.Message) error { return nil }))
	t.Cleanup(consumer.Stop)
	return consumer
}

func mustConnect(t *testing.T, consumer *nsq.Consumer, options discovery.Options, lookupds ...string) {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- discovery.ConnectWith(consumer, "orders", options, lookupds...) }()
	if err := receive(t, done, "Connect to return"); err != nil {
		t.Fatal(err)
	}
}

// acceptingNSQD returns the address of an nsqd, and each connection to it once it has responded to IDENTIFY.
func acceptingNSQD(t *testing.T) (string, <-chan net.Conn) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	conns := make(chan net.Conn, 100)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Write(frame(nsq.FrameTypeResponse, "OK"))
			conns <- conn
		}
	}()
	return listener.Addr().String(), conns
}

// go-nsq would wait a minute for each of three attempts, which is far more than testTimeout.
func TestHungPeerHoldsUpNeitherConnectNorStop(t *testing.T) {
	t.Parallel()
	for name, options := range map[string]discovery.Options{
		"the default client": {},
		"a custom client":    {Client: &http.Client{Transport: &http.Transport{}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var frozen atomic.Bool
			state, pollHangs := newLookupd(t), make(chan struct{}, 100)
			freezing := serve(t, func(w http.ResponseWriter, r *http.Request) {
				if frozen.Load() && !isWatch(r) {
					pollHangs <- struct{}{}
					<-r.Context().Done()
					return
				}
				state.Config.Handler.ServeHTTP(w, r)
			})
			config := nsq.NewConfig()
			config.LookupdPollInterval = 10 * time.Millisecond
			consumer := newConsumer(t, config)
			mustConnect(t, consumer, options, freezing)
			frozen.Store(true)
			receive(t, pollHangs, "a poll")
			consumer.Stop()
			receive(t, consumer.StopChan, "the consumer to stop")
		})
		t.Run(name+", hung from the start", func(t *testing.T) {
			t.Parallel()
			address, conns := acceptingNSQD(t)
			consumer := newConsumer(t, nsq.NewConfig())
			mustConnect(t, consumer, options, hungPeer(t), newLookupd(t, address).URL)
			_ = receive(t, conns, "a connection").Close()
		})
	}
}

func TestConnectReturnsWhileAllPeersHang(t *testing.T) {
	t.Parallel()
	consumer, err := nsq.NewConsumer("orders", "c", nsq.NewConfig())
	if err != nil {
		t.Fatal(err)
	}
	consumer.SetLogger(nil, nsq.LogLevelMax)
	consumer.AddHandler(nsq.HandlerFunc(func(*nsq.Message) error { return nil }))
	// This peer hangs until Stop cancels go-nsq's first poll. If the end of the test failed that poll instead, the race
	// detector could not see that go-nsq uses its WaitGroup only after Stop.
	peer := serve(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	mustConnect(t, consumer, discovery.Options{Client: &http.Client{}}, peer)
	consumer.Stop()
	receive(t, consumer.StopChan, "the consumer to stop")
}

func TestTokenAppliesToThePollsOfGoNSQ(t *testing.T) {
	t.Parallel()
	state, polled := newLookupd(t), make(chan struct{}, 100)
	lookupd := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Authorization"); got != "Bearer for-lookupd" {
			t.Errorf("%s: got the token %q", r.URL, got)
		}
		if !isWatch(r) {
			polled <- struct{}{}
		}
		state.Config.Handler.ServeHTTP(w, r)
	})
	config := nsq.NewConfig()
	config.AuthSecret = "for-nsqd"
	mustConnect(t, newConsumer(t, config), discovery.Options{AuthSecret: "for-lookupd"}, lookupd)
	receive(t, polled, "a poll")
}

// tokenTransport is a program's own way to send a token.
type tokenTransport struct{}

func (tokenTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("X-Token", "secret")
	return http.DefaultTransport.RoundTrip(r)
}

func TestProgramKeepsTheClientThatItGaveToGoNSQ(t *testing.T) {
	t.Parallel()
	t.Run("with a private CA", func(t *testing.T) {
		t.Parallel()
		address, conns := acceptingNSQD(t)
		lookupd := httptest.NewTLSServer(newLookupd(t, address).Config.Handler)
		t.Cleanup(lookupd.Close)
		consumer := newConsumer(t, nsq.NewConfig())
		consumer.SetLookupdHttpClient(lookupd.Client())
		mustConnect(t, consumer, discovery.Options{}, lookupd.URL, newLookupd(t).URL)
		_ = receive(t, conns, "a connection").Close()
	})
	t.Run("with a token", func(t *testing.T) {
		t.Parallel()
		address, conns := acceptingNSQD(t)
		state := newLookupd(t, address)
		lookupd := serve(t, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case isWatch(r): // An older peer refuses an unknown route before it looks for a token.
				http.NotFound(w, r)
			case r.Header.Get("X-Token") == "":
				w.WriteHeader(http.StatusUnauthorized)
			default:
				state.Config.Handler.ServeHTTP(w, r)
			}
		})
		consumer := newConsumer(t, nsq.NewConfig())
		consumer.SetLookupdHttpClient(&http.Client{Transport: tokenTransport{}})
		mustConnect(t, consumer, discovery.Options{}, lookupd, nsqlookupd(t, 200, `{"producers":[]}`))
		_ = receive(t, conns, "a connection").Close()
	})
}

// The watch lists the nsqd all the time, as it does if a restart and the start of a repair fall into one of its pauses.
func TestLostNSQDIsRedialedOnlyAfterAFreshLookupListsIt(t *testing.T) {
	t.Parallel()
	address, conns := acceptingNSQD(t)
	state, lookups := newLookupd(t, address), make(chan struct{}, 100)
	var hidden atomic.Bool
	lookupd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isWatch(r) || !isPollOfGoNSQ(r) && !hidden.Load() {
			state.Config.Handler.ServeHTTP(w, r)
			return
		}
		w.Header().Set("X-Lookupd-Index", "1")
		fmt.Fprint(w, `{"producers":[]}`)
		if !isPollOfGoNSQ(r) {
			lookups <- struct{}{}
		}
	}))
	t.Cleanup(lookupd.Close)
	mustConnect(t, newConsumer(t, nsq.NewConfig()), discovery.Options{}, markedAddress(lookupd))

	first := receive(t, conns, "the first connection")
	hidden.Store(true)
	_ = first.Close()
	for range 3 {
		receive(t, lookups, "a lookup")
	}
	if len(conns) > 0 {
		t.Fatal("the consumer has dialed an nsqd that lookups hide")
	}
	hidden.Store(false)
	_ = receive(t, conns, "the second connection").Close()
}

func TestChangesOfTheListCauseNoLookups(t *testing.T) {
	t.Parallel()
	state := newLookupd(t)
	lookupd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isWatch(r) && !isPollOfGoNSQ(r) {
			t.Errorf("unexpected request for %s", r.URL)
		}
		state.Config.Handler.ServeHTTP(w, r)
	}))
	t.Cleanup(lookupd.Close)
	consumer := newConsumer(t, nsq.NewConfig())
	mustConnect(t, consumer, discovery.Options{}, markedAddress(lookupd))
	var open []net.Conn
	for range 3 {
		address, conns := acceptingNSQD(t)
		state.Set("orders", address)
		open = append(open, receive(t, conns, "a connection"))
		time.Sleep(500 * time.Millisecond) // This leaves time for the checks of the connections.
	}
	if got := consumer.Stats().Connections; got != len(open) {
		t.Errorf("%d connections are left of %d: those that leave the list may still hold messages", got, len(open))
	}
	consumer.Stop()
	for _, conn := range open {
		_ = conn.Close()
	}
	receive(t, consumer.StopChan, "the consumer to stop")
}

// A Watcher takes the empty topic for all nsqds, to which a consumer must not subscribe.
func TestConnectWithoutATopicLeavesDiscoveryToGoNSQ(t *testing.T) {
	t.Parallel()
	address, conns := acceptingNSQD(t)
	state := newLookupd(t, address)
	lookupd := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.String() != "/lookup?topic=orders" {
			t.Errorf("unexpected request for %s", r.URL)
		}
		state.Config.Handler.ServeHTTP(w, r)
	})
	if err := discovery.Connect(newConsumer(t, nsq.NewConfig()), "", lookupd); err != nil {
		t.Fatal(err)
	}
	_ = receive(t, conns, "a connection").Close()
}

func TestConnectRefusesInvalidInput(t *testing.T) {
	t.Parallel()
	lookupd := newLookupd(t).URL
	withoutHandler, err := nsq.NewConsumer("orders", "c", nsq.NewConfig())
	if err != nil {
		t.Fatal(err)
	}
	for want, err := range map[string]error{
		"no handlers": discovery.Connect(withoutHandler, "orders", lookupd),
		"has no port": discovery.Connect(newConsumer(t, nsq.NewConfig()), "orders", lookupd, "127.0.0.1"),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
