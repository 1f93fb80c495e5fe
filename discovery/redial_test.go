package discovery_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/discovery/discoverytest"
)

// outdatedFor is how long a listing may outlive its nsqd, as far as a consumer must allow for that.
const outdatedFor = 5 * time.Second

// redialScene is a consumer that has just lost its connection to an nsqd, which accepts a new one at once. The watch
// keeps listing the nsqd, as it does if a restart falls into one of its pauses. go-nsq's own polls find nothing.
type redialScene struct {
	nsqd  string
	conns <-chan net.Conn
	state *discoverytest.Server
	lost  time.Time

	lookups     atomic.Pointer[http.HandlerFunc] // lookups, unless nil, replaces the state in the package's lookups.
	intercepted chan struct{}                    // intercepted receives a value for each such lookup.
}

func loseConnection(t *testing.T, lookups http.HandlerFunc) *redialScene {
	t.Helper()
	s := &redialScene{intercepted: make(chan struct{}, 100)}
	s.nsqd, s.conns = acceptingNSQD(t)
	s.state = newLookupd(t, s.nsqd)
	lookupd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch handler := s.lookups.Load(); {
		case isPollOfGoNSQ(r):
			omitAll(w, r)
		case isWatch(r), handler == nil:
			s.state.Config.Handler.ServeHTTP(w, r)
		default:
			(*handler)(w, r)
			s.intercepted <- struct{}{}
		}
	}))
	t.Cleanup(lookupd.Close)
	mustConnect(t, newConsumer(t, nsq.NewConfig()), discovery.Options{}, markedAddress(lookupd))
	first := receive(t, s.conns, "the first connection")
	if lookups != nil {
		s.lookups.Store(&lookups)
	}
	s.lost = time.Now()
	_ = first.Close()
	return s
}

// awaitRedial returns the time from the loss to the next connection.
func (s *redialScene) awaitRedial(t *testing.T) time.Duration {
	t.Helper()
	_ = receive(t, s.conns, "the second connection").Close()
	return time.Since(s.lost)
}

func omitAll(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("X-Lookupd-Index", "1")
	fmt.Fprint(w, `{"producers":[]}`)
}

func TestListingThatOutlivesItsConnectionIsNotRedialedAtOnce(t *testing.T) {
	t.Parallel()
	s := loseConnection(t, unavailable("NO_QUORUM")) // A failed lookup does not show that the nsqd has gone.
	receive(t, s.intercepted, "a lookup")
	s.lookups.Store(nil)
	if after := s.awaitRedial(t); after < outdatedFor {
		t.Errorf("the consumer has dialed again after %v", after)
	}
}

func TestNSQDThatLookupsOmitIsNotRedialed(t *testing.T) {
	t.Parallel()
	s := loseConnection(t, omitAll)
	for range 3 {
		receive(t, s.intercepted, "a lookup")
	}
	if len(s.conns) > 0 {
		t.Fatal("the consumer has dialed an nsqd that lookups hide")
	}
	s.lookups.Store(nil)
	s.awaitRedial(t)
}

func TestNSQDThatWasGoneIsDialedAsSoonAsItReturns(t *testing.T) {
	t.Parallel()
	t.Run("a lookup has omitted it", func(t *testing.T) {
		t.Parallel()
		s := loseConnection(t, omitAll)
		receive(t, s.intercepted, "a lookup")
		s.lookups.Store(nil)
		if after := s.awaitRedial(t); after >= outdatedFor {
			t.Errorf("the consumer has dialed again only after %v", after)
		}
	})
	t.Run("the watch has removed it", func(t *testing.T) {
		t.Parallel()
		s := loseConnection(t, unavailable("OVERLOADED"))
		receive(t, s.intercepted, "a lookup")
		other, otherConns := acceptingNSQD(t)
		s.state.Set("orders", other)
		_ = receive(t, otherConns, "the consumer to get the change").Close()
		s.state.Set("orders", s.nsqd)
		s.awaitRedial(t) // No lookup can have confirmed it.
	})
}

func TestLookupForAnotherNSQDDoesNotRedialALostOne(t *testing.T) {
	t.Parallel()
	address, conns := acceptingNSQD(t)
	state, lookups := newLookupd(t, address), make(chan struct{}, 100)
	lookupd := serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case isPollOfGoNSQ(r):
			omitAll(w, r)
		case isWatch(r):
			state.Config.Handler.ServeHTTP(w, r)
		default:
			lookups <- struct{}{}
			delayed(300*time.Millisecond, state.Config.Handler)(w, r) // go-nsq notices the loss meanwhile.
		}
	})
	mustConnect(t, newConsumer(t, nsq.NewConfig()), discovery.Options{Client: &http.Client{}}, lookupd+"/?index=go-nsq")
	first := receive(t, conns, "the first connection")
	unreachable, _ := refusingNSQD(t)
	state.Set("orders", address, unreachable)
	receive(t, lookups, "a lookup")
	lost := time.Now()
	_ = first.Close()
	_ = receive(t, conns, "the second connection").Close()
	if after := time.Since(lost); after < outdatedFor {
		t.Errorf("the consumer has dialed again after %v", after)
	}
}

// go-nsq closes a connection only when the handlers are done with its messages, and the nsqd may be back before that.
func TestOldConnectionDoesNotDelayAnNSQDThatHasReturned(t *testing.T) {
	t.Parallel()
	address, conns := acceptingNSQD(t)
	state := newLookupd(t, address)
	lookupd := intercept(t, isPollOfGoNSQ, http.HandlerFunc(omitAll), state.Config.Handler)
	mustConnect(t, newConsumer(t, nsq.NewConfig()), discovery.Options{}, lookupd+"/?index=go-nsq")
	old := receive(t, conns, "the first connection")
	// A connection to another nsqd shows that the consumer has got each change.
	var others []string
	for _, listed := range [][]string{nil, {address}} {
		other, otherConns := acceptingNSQD(t)
		others = append(others, other)
		state.Set("orders", append(listed, others...)...)
		defer receive(t, otherConns, "the consumer to get the change").Close()
	}
	time.Sleep(300 * time.Millisecond) // The dials of one change are spread over this time.
	lost := time.Now()
	_ = old.Close()
	_ = receive(t, conns, "the second connection").Close()
	if after := time.Since(lost); after >= outdatedFor {
		t.Errorf("the consumer has dialed again only after %v", after)
	}
}

// The connection that go-nsq has made by itself must not be taken for one to an earlier process.
func TestNSQDThatGoNSQHasFoundFirstIsNotRedialedAtOnce(t *testing.T) {
	t.Parallel()
	address, conns := acceptingNSQD(t)
	other, otherConns := acceptingNSQD(t)
	state := newLookupd(t, other)
	lookupd := intercept(t, isPollOfGoNSQ, newLookupd(t, address).Config.Handler, state.Config.Handler)
	consumer := newConsumer(t, nsq.NewConfig())
	mustConnect(t, consumer, discovery.Options{}, lookupd+"/?index=go-nsq")
	first := receive(t, conns, "the connection of go-nsq")
	defer receive(t, otherConns, "the consumer to get the first list").Close()
	// go-nsq must not poll again, so it gets an address that is down instead.
	if err := consumer.ConnectToNSQLookupd("127.0.0.1:1"); err != nil {
		t.Fatal(err)
	}
	if err := consumer.DisconnectFromNSQLookupd(lookupd + "/?index=go-nsq"); err != nil {
		t.Fatal(err)
	}
	state.Set("orders", other, address)
	time.Sleep(300 * time.Millisecond) // The consumer gets the change meanwhile.
	lost := time.Now()
	_ = first.Close()
	_ = receive(t, conns, "the second connection").Close()
	if after := time.Since(lost); after < outdatedFor {
		t.Errorf("the consumer has dialed again after %v", after)
	}
}

// A consumer that starts while a listing is outdated has no connection to lose, but its dial fails.
func TestFailedDialIsRepeatedAtOnceOnlyIfTheListingIsNew(t *testing.T) {
	t.Parallel()
	for name, isNew := range map[string]bool{"it is in the first list": false, "the watch has added it": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			address, dials := refusingNSQD(t)
			state := newLookupd(t, address)
			other, otherConns := acceptingNSQD(t)
			if isNew {
				state.Set("orders", other)
			}
			lookupd := intercept(t, isPollOfGoNSQ, http.HandlerFunc(omitAll), state.Config.Handler)
			mustConnect(t, newConsumer(t, nsq.NewConfig()), discovery.Options{}, lookupd+"/?index=go-nsq")
			if isNew {
				defer receive(t, otherConns, "the consumer to get the first list").Close()
				state.Set("orders", other, address)
			}
			first := receive(t, dials, "the first dial")
			if after := receive(t, dials, "the second dial").Sub(first); isNew != (after < outdatedFor) {
				t.Errorf("the consumer has dialed again after %v", after)
			}
		})
	}
}

// refusingNSQD returns the address of a server that closes each connection, and the times at which it has done so.
func refusingNSQD(t *testing.T) (string, <-chan time.Time) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	dials := make(chan time.Time, 100)
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			dials <- time.Now()
			_ = conn.Close()
		}
	}()
	return listener.Addr().String(), dials
}
