package nsqapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
)

func TestMatch(t *testing.T) {
	t.Parallel()
	want := Identity{ID: "n:1", Hostname: "h", StartTime: 7}
	for got, match := range map[Identity]Match{
		want:                  SameProcess,
		{"n:1", "renamed", 7}: SameProcess,
		{"n:1", "h", 8}:       SameHost,
		{"n:1", "other", 8}:   OtherHost,
		{"n:2", "h", 7}:       OtherNSQD,
	} {
		if m := want.Match(got); m != match {
			t.Errorf("%+v: got %d, want %d", got, m, match)
		}
	}
	if m := (Identity{ID: "n:1", Hostname: "h"}).Match(Identity{ID: "n:1", Hostname: "other"}); m != OtherHost {
		t.Errorf("two unknown start times match: %d", m)
	}
}

func TestWhichAddressesAreShared(t *testing.T) {
	t.Parallel()
	nsqd := func(announced, source string, tcpPort, httpPort int) registry.ProducerInfo {
		return registry.ProducerInfo{
			BroadcastAddress: announced, RemoteAddress: source + ":5000", TCPPort: tcpPort, HTTPPort: httpPort,
		}
	}
	own := nsqd("a", sourceIP, 1, 2)
	for name, tt := range map[string]struct {
		other registry.ProducerInfo
		want  Sharing
	}{
		"unrelated":           {nsqd("b", announcedIP, 1, 2), Sharing{}},
		"same host":           {nsqd("a", sourceIP, 3, 4), Sharing{}},
		"same gateway":        {nsqd("b", sourceIP, 1, 2), Sharing{Source: "b:1"}},
		"same balancer":       {nsqd("a", announcedIP, 3, 2), Sharing{Announced: "a:3"}},
		"in the other's host": {nsqd(sourceIP, announcedIP, 1, 2), Sharing{Source: sourceIP + ":1"}},
	} {
		if got := NewFleet([]registry.ProducerInfo{own, tt.other}).Sharing(own); got != tt.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tt.want)
		}
	}
}

// inTurn passes each request to the next handler, like a load balancer.
func inTurn(handlers ...http.HandlerFunc) http.HandlerFunc {
	var turn atomic.Int64
	return func(w http.ResponseWriter, r *http.Request) { handlers[int(turn.Add(1)-1)%len(handlers)](w, r) }
}

// onHost makes an nsqd report another host name.
func onHost(hostname string, nsqd http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		recorder := httptest.NewRecorder()
		nsqd(recorder, r)
		_, _ = io.WriteString(w, strings.Replace(recorder.Body.String(), `"h"`, `"`+hostname+`"`, 1))
	}
}

func TestStartTimeIdentifiesTheNSQDOfARenamedHost(t *testing.T) {
	t.Parallel()
	n := &fakeNetwork{
		servers:  map[string]*httptest.Server{sourceHTTP: serve(t, onHost("renamed", emptyNSQD(hostName)))},
		resolved: []string{sourceIP},
	}
	l, nsqd := n.locator(LocatorConfig{}), announcing(hostName)
	startTime, atSource, err := l.Reach(t.Context(), nsqd)
	if startTime != 7 || !atSource || !errors.Is(err, ErrOtherHostname) {
		t.Errorf("Reach: got %d, %t, %v", startTime, atSource, err)
	}
	for startTime, isFound := range map[int64]bool{0: false, 6: false, 7: true} {
		if _, err := l.Locate(t.Context(), Query{NSQD: nsqd, StartTime: startTime}); (err == nil) != isFound {
			t.Errorf("with the start time %d: got %v", startTime, err)
		}
	}
}

// orderedNetwork has a handler for each address, and drops the packets for a nil one. In the virtual time of synctest,
// the responses to concurrent requests arrive in the order in which the handlers wrote them.
type orderedNetwork struct {
	handlers map[string]http.HandlerFunc
	requests atomic.Int64
}

func (n *orderedNetwork) LookupHost(context.Context, string, bool) ([]netip.Addr, error) {
	return []netip.Addr{netip.MustParseAddr(announcedIP)}, nil
}

func (n *orderedNetwork) RoundTrip(r *http.Request) (*http.Response, error) {
	handler := n.handlers[r.URL.Host]
	if handler == nil {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	time.Sleep(time.Duration(n.requests.Add(1)) * time.Millisecond)
	recorder := httptest.NewRecorder()
	handler(recorder, r)
	return recorder.Result(), nil
}

func orderedLocator(source, announced http.HandlerFunc) *Locator {
	handlers := map[string]http.HandlerFunc{sourceHTTP: source, announcedHTTP: announced}
	return NewLocator(LocatorConfig{Network: &orderedNetwork{handlers: handlers}})
}

func TestLocateFindsOnlyAnAddressOfItsOwn(t *testing.T) {
	t.Parallel()
	const atSource, atAnnounced = "http://" + sourceHTTP, "http://" + hostName + "@" + announcedHTTP
	nsqd, other := emptyNSQD(hostName), emptyNSQD("other")
	slow := func(w http.ResponseWriter, r *http.Request) { time.Sleep(20 * time.Millisecond); nsqd(w, r) }
	for name, tt := range map[string]struct {
		source, announced http.HandlerFunc
		sharing           Sharing
		want              string
	}{
		"the announced one is slower":     {source: nsqd, announced: slow, want: atAnnounced},
		"it drops packets":                {source: nsqd, want: atSource},
		"it is shared":                    {nsqd, nsqd, Sharing{Announced: "b:1"}, atSource},
		"the source is shared":            {nsqd, slow, Sharing{Source: "b:1"}, atAnnounced},
		"only a shared source responds":   {source: nsqd, announced: other, sharing: Sharing{Source: "b:1"}},
		"another host has the same ID":    {source: nsqd, announced: onHost("other", nsqd)},
		"a balancer that nothing reveals": {source: http.NotFound, announced: inTurn(nsqd, other)},
	} {
		synctest.Test(t, func(t *testing.T) {
			q := Query{NSQD: announcing(hostName), Sharing: tt.sharing}
			got, err := orderedLocator(tt.source, tt.announced).Locate(t.Context(), q)
			if got.URL != tt.want || errors.Is(err, ErrShared) != (tt.want == "") {
				t.Errorf("%s: got %q, %v; want %q", name, got.URL, err, tt.want)
			}
		})
	}
}

// The confirmations are concurrent, so all responses of the right nsqd may come first. That looks like a replaced nsqd
// until the first one responds again.
func TestLocateRefusesABalancerBeforeItsNSQDsAlternate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nsqd, other := emptyNSQD(hostName), emptyNSQD("other")
		l := orderedLocator(http.NotFound, inTurn(nsqd, nsqd, nsqd, other, other))
		q := Query{NSQD: announcing(hostName)}
		if got, err := l.Locate(t.Context(), q); err == nil || errors.Is(err, ErrShared) {
			t.Errorf("after one change of the nsqd: got %q, %v; want another error than a shared address", got.URL, err)
		}
		if got, err := l.Locate(t.Context(), q); !errors.Is(err, ErrShared) {
			t.Errorf("after the first nsqd has returned: got %q, %v; want a shared address", got.URL, err)
		}
	})
}

func TestLocateCanInsistOnAProcess(t *testing.T) {
	t.Parallel()
	n := &fakeNetwork{servers: map[string]*httptest.Server{sourceHTTP: serve(t, emptyNSQD(sourceIP))}}
	q := Query{NSQD: announcing(sourceIP), StartTime: 6}
	if got, err := n.locator(LocatorConfig{}).Locate(t.Context(), q); got.StartTime != 7 {
		t.Errorf("a later process: got %+v, %v", got, err)
	}
	q.SameProcess = true
	if _, err := n.locator(LocatorConfig{}).Locate(t.Context(), q); !errors.Is(err, errOtherProcess) {
		t.Errorf("only the same process: got %v", err)
	}
}

func TestOnlyAProcessThatReturnsShowsALoadBalancer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r responders
		address := netip.MustParseAddrPort(sourceHTTP)
		expect := func(want bool, startTimes ...int64) {
			t.Helper()
			for _, startTime := range startTimes {
				r.add(address, Identity{StartTime: startTime})
			}
			if got := r.check(address) != nil; got != want {
				t.Errorf("after %v: got %t", startTimes, got)
			}
		}
		expect(false, 1, 1, 2, 2, 3)
		expect(true, 1)
		for port := range uint16(2 * maxHistories) {
			r.add(netip.AddrPortFrom(netip.IPv6Loopback(), port), Identity{})
		}
		if len(r.histories) > maxHistories {
			t.Errorf("%d addresses are remembered", len(r.histories))
		}
		time.Sleep(alternationTTL - 1)
		expect(true, 1)
		time.Sleep(time.Nanosecond)
		expect(false, 1)
	})
}

// endlessNetwork responds to each request with a body that never ends.
type endlessNetwork struct {
	Network
	read atomic.Int64
}

func (n *endlessNetwork) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, ContentLength: -1, Body: io.NopCloser(n)}, nil
}

func (n *endlessNetwork) Read(p []byte) (int, error) {
	time.Sleep(time.Microsecond)
	n.read.Add(int64(len(p)))
	return len(p), nil
}

func TestEndlessResponsesAreReadOnlyAFewAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const requests = 8
		n := &endlessNetwork{}
		l, target := NewLocator(LocatorConfig{Network: n}), Target{URL: sourceHTTP}
		for range maxLargeResponses {
			l.largeResponses <- struct{}{}
		}
		var wg sync.WaitGroup
		for range requests {
			wg.Go(func() {
				if _, _, err := l.Topic(t.Context(), target, "t"); !strings.Contains(fmt.Sprint(err), "exceeds 8 MiB") {
					t.Errorf("read: got %v", err)
				}
			})
		}
		time.Sleep(time.Second)
		if got := n.read.Load(); got != requests*smallResponseSize {
			t.Errorf("without a slot, %d bytes were read", got)
		}
		if err := l.SetPaused(t.Context(), target, "t", true); !strings.Contains(fmt.Sprint(err), "exceeds 4 KiB") {
			t.Errorf("pause: got %v", err)
		}
		<-l.largeResponses
		wg.Wait()
	})
}
