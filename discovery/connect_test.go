package discovery_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
)

// newConsumer returns a consumer of the topic orders. The test stops it at its end.
func newConsumer(t *testing.T, config *nsq.Config) *nsq.Consumer {
	t.Helper()
	config.Logger = nil
	consumer, err := nsq.NewConsumer("orders", "c", config)
	if err != nil {
		t.Fatal(err)
	}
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

// go-nsq would wait for each of three attempts to time out.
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
			stopped := time.Now()
			consumer.Stop()
			receive(t, consumer.StopChan, "the consumer to stop")
			if took := time.Since(stopped); took >= 10*time.Second {
				t.Errorf("Stop took %v", took)
			}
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
	config := nsq.NewConfig()
	config.Logger = nil
	consumer, err := nsq.NewConsumer("orders", "c", config)
	if err != nil {
		t.Fatal(err)
	}
	consumer.AddHandler(nsq.HandlerFunc(func(*nsq.Message) error { return nil }))
	// This peer hangs until Stop cancels go-nsq's first poll. If the end of the test failed that poll instead, the race
	// detector could not see that go-nsq uses its WaitGroup only after Stop.
	peer := serve(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	mustConnect(t, consumer, discovery.Options{Client: &http.Client{}}, peer)
	consumer.Stop()
	receive(t, consumer.StopChan, "the consumer to stop")
}

// go-nsq's first poll skips an nsqd that the package is dialing, and go-nsq can panic if it is stopped during a dial.
func TestConnectWaitsForItsOwnDialUpToALimit(t *testing.T) {
	t.Parallel()
	const limit = 250 * time.Millisecond
	for name, handshake := range map[string]time.Duration{
		"the nsqd is slow": limit / 5,
		"the nsqd hangs":   2 * testTimeout,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dialing := make(chan struct{})
			noteDial := sync.OnceFunc(func() { close(dialing) })
			state := newLookupd(t, newNSQD(t, func() { noteDial(); time.Sleep(handshake) }).address)
			lookupd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if isPollOfGoNSQ(r) {
					<-dialing
				}
				state.Config.Handler.ServeHTTP(w, r)
			}))
			t.Cleanup(lookupd.Close)
			t.Cleanup(noteDial)
			consumer, began := newConsumer(t, nsq.NewConfig()), time.Now()
			mustConnect(t, consumer, discovery.Options{}, markedAddress(lookupd))
			isConnected := consumer.Stats().Connections > 0
			if took := time.Since(began); !isConnected && took < limit {
				t.Errorf("Connect has returned after %v, during its dial", took)
			}
		})
	}
}

// Only go-nsq's polls list the nsqd, and each one that reaches the slow peer follows one that has timed out.
func TestPollsOutlastTheQueueOfAPeer(t *testing.T) {
	t.Parallel()
	address, conns := acceptingNSQD(t)
	state := newLookupd(t, address)
	slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isPollOfGoNSQ(r) {
			http.NotFound(w, r)
			return
		}
		delayed(5500*time.Millisecond, state.Config.Handler)(w, r)
	}))
	t.Cleanup(slow.Close)
	var polls atomic.Int64
	hanging := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isPollOfGoNSQ(r) && polls.Add(1) > 1 {
			<-r.Context().Done()
		}
		fmt.Fprint(w, `{"producers":[]}`)
	}))
	t.Cleanup(hanging.Close)
	config := nsq.NewConfig()
	config.LookupdPollInterval = 10 * time.Millisecond
	options := discovery.Options{Client: &http.Client{}}
	mustConnect(t, newConsumer(t, config), options, markedAddress(hanging), markedAddress(slow))
	_ = receive(t, conns, "a connection").Close()
}

func TestTokenAppliesToThePollsOfGoNSQ(t *testing.T) {
	t.Parallel()
	for name, other := range map[string]string{
		"the other peer serves":        newLookupd(t).URL,
		"the other peer is down":       "127.0.0.1:1",
		"the other peer hangs":         hungPeer(t),
		"the other peer has no quorum": serve(t, unavailable("NO_QUORUM")),
		"the other peer is overloaded": serve(t, unavailable("OVERLOADED")),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			state, tokens := newLookupd(t), make(chan string, 100)
			lookupd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if isPollOfGoNSQ(r) {
					tokens <- r.Header.Get("Authorization")
				}
				state.Config.Handler.ServeHTTP(w, r)
			}))
			t.Cleanup(lookupd.Close)
			config := nsq.NewConfig()
			config.AuthSecret = "for-nsqd"
			options := discovery.Options{AuthSecret: "for-lookupd"}
			mustConnect(t, newConsumer(t, config), options, markedAddress(lookupd), other)
			if got := receive(t, tokens, "a poll"); got != "Bearer for-lookupd" {
				t.Errorf("the poll has the token %q", got)
			}
		})
	}
}

func TestConnectWaitsForNoSilentAddressOnceOneHasAccepted(t *testing.T) {
	t.Parallel()
	const probeTimeout = 2500 * time.Millisecond // A Connect that waits for a silent address takes at least this long.
	for name, accepting := range map[string]string{
		"a peer":                  newLookupd(t).URL,
		"a peer without a quorum": serve(t, unavailable("NO_QUORUM")),
		"nsqlookupd":              nsqlookupd(t, http.StatusOK, `{"producers":[]}`),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			began := time.Now()
			mustConnect(t, newConsumer(t, nsq.NewConfig()), discovery.Options{}, accepting, hungPeer(t))
			if took := time.Since(began); took >= probeTimeout {
				t.Errorf("Connect took %v", took)
			}
		})
	}
}

// Only the package's client adds Options.AuthSecret, so the token shows which client a poll has used.
func TestRefusalDoesNotCountWithoutAClientOfTheProgram(t *testing.T) {
	t.Parallel()
	for name, delays := range map[string]struct{ refusal, acceptance time.Duration }{
		"the refusal comes first": {acceptance: 300 * time.Millisecond},
		"the refusal comes last":  {refusal: 300 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			state, tokens := newLookupd(t), make(chan string, 100)
			lookupd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if isPollOfGoNSQ(r) {
					tokens <- r.Header.Get("Authorization")
				}
				delayed(delays.acceptance, state.Config.Handler)(w, r)
			}))
			t.Cleanup(lookupd.Close)
			refusing := serve(t, delayed(delays.refusal, http.NotFoundHandler()))
			options := discovery.Options{AuthSecret: "for-lookupd"}
			mustConnect(t, newConsumer(t, nsq.NewConfig()), options, markedAddress(lookupd), refusing)
			if got := receive(t, tokens, "a poll"); got != "Bearer for-lookupd" {
				t.Errorf("the poll has the token %q", got)
			}
		})
	}
}

func TestPollsReachAGatewayThatWantsTheTokenOfGoNSQ(t *testing.T) {
	t.Parallel()
	for name, refuse := range refusals() {
		for secret, authorization := range map[string]string{"for-gateway": "Bearer for-gateway", "": ""} {
			t.Run(fmt.Sprintf("it wants %q, and otherwise %s", secret, name), func(t *testing.T) {
				t.Parallel()
				address, conns := acceptingNSQD(t)
				state := newLookupd(t, address)
				gatewayURL := serve(t, func(w http.ResponseWriter, r *http.Request) {
					if r.Header.Get("Authorization") != authorization {
						refuse(w, r)
						return
					}
					state.Config.Handler.ServeHTTP(w, r)
				})
				config := nsq.NewConfig()
				config.AuthSecret = secret
				options := discovery.Options{AuthSecret: "for-lookupd"}
				mustConnect(t, newConsumer(t, config), options, gatewayURL, newLookupd(t).URL)
				_ = receive(t, conns, "a connection to the nsqd that only the gateway lists").Close()
			})
		}
	}
}

func TestRepeatedPollGetsTheWrappedResponseOfAnOldNSQLookupd(t *testing.T) {
	t.Parallel()
	address, conns := acceptingNSQD(t)
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		t.Fatal(err)
	}
	gateway := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		fmt.Fprintf(w, `{"status_code":200,"data":{"producers":[{"broadcast_address":%q,"tcp_port":%s}]}}`, host, port)
	})
	options := discovery.Options{AuthSecret: "for-lookupd"}
	mustConnect(t, newConsumer(t, nsq.NewConfig()), options, gateway, newLookupd(t).URL)
	_ = receive(t, conns, "a connection to the nsqd that only the gateway lists").Close()
}

func TestPollIsNotRepeatedWithAnotherTokenIfTheServerHasAcceptedIt(t *testing.T) {
	t.Parallel()
	for name, respond := range map[string]http.HandlerFunc{
		"it is overloaded": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Lookupd-Error", "OVERLOADED")
			w.WriteHeader(http.StatusServiceUnavailable)
		},
		"it is an nsqlookupd without the topic": func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"message":"TOPIC_NOT_FOUND"}`, http.StatusNotFound)
		},
		"it does not know the topic": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Lookupd-Index", "1")
			w.WriteHeader(http.StatusNotFound)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			peer := serve(t, func(w http.ResponseWriter, r *http.Request) {
				if got := r.Header.Get("Authorization"); got != "Bearer for-lookupd" && !isTLSProbe(r) {
					t.Errorf("the peer got the authorization %q", got)
				}
				respond(w, r)
			})
			// Connect returns after go-nsq's first poll.
			options := discovery.Options{AuthSecret: "for-lookupd", Client: &http.Client{}}
			mustConnect(t, newConsumer(t, nsq.NewConfig()), options, peer)
		})
	}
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
	for name, refuse := range refusals() {
		t.Run("with a token, for which a gateway "+name, func(t *testing.T) {
			t.Parallel()
			address, conns := acceptingNSQD(t)
			state := newLookupd(t, address)
			gateway := serve(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("X-Token") == "" {
					delayed(300*time.Millisecond, refuse)(w, r) // The other address responds first.
					return
				}
				state.Config.Handler.ServeHTTP(w, r)
			})
			consumer := newConsumer(t, nsq.NewConfig())
			consumer.SetLookupdHttpClient(&http.Client{Transport: tokenTransport{}})
			mustConnect(t, consumer, discovery.Options{}, gateway, newLookupd(t).URL)
			_ = receive(t, conns, "a connection").Close()
		})
	}
	t.Run("with a proxy, without which all addresses seem down", func(t *testing.T) {
		t.Parallel()
		address, conns := acceptingNSQD(t)
		proxy := &url.URL{Scheme: "http", Host: newLookupd(t, address).Listener.Addr().String()}
		consumer := newConsumer(t, nsq.NewConfig())
		consumer.SetLookupdHttpClient(&http.Client{Transport: &http.Transport{Proxy: http.ProxyURL(proxy)}})
		mustConnect(t, consumer, discovery.Options{}, "127.0.0.1:1")
		_ = receive(t, conns, "a connection").Close()
	})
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
	options := discovery.Options{Client: &http.Client{}} // Connect would try the default client with a lookup.
	mustConnect(t, consumer, options, markedAddress(lookupd))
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
