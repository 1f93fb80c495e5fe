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

// A consumer that starts while a listing is outdated has no connection to lose, but its dial fails.
func TestListingWhoseFirstDialFailsIsNotRedialedAtOnce(t *testing.T) {
	t.Parallel()
	nsqd, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer nsqd.Close()
	dials := make(chan time.Time, 100)
	go func() {
		for conn, err := nsqd.Accept(); err == nil; conn, err = nsqd.Accept() {
			dials <- time.Now()
			_ = conn.Close()
		}
	}()
	mustConnect(t, newConsumer(t, nsq.NewConfig()), discovery.Options{}, markedAddress(lookupdThatKnows(t, nsqd)))
	first := receive(t, dials, "the first dial")
	if after := receive(t, dials, "the second dial").Sub(first); after < outdatedFor {
		t.Errorf("the consumer has dialed again after %v", after)
	}
}
