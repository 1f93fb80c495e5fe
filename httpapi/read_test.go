package httpapi_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

var registryReads = []string{"/lookup?topic=t&", "/channels?topic=t&", "/topics?", "/nodes?", "/debug?"}

func TestReadsNameTheirStateAndItsAge(t *testing.T) {
	t.Parallel()
	p := serveSeeded(t)
	for _, path := range registryReads {
		for query, stale := range map[string]string{
			"": "", "consistency=linearizable": "", "consistency=stale": "1501",
			"consistency=stale&consistency=x": "1501",
		} {
			a := p.do("GET " + path + query)
			if a.status != 200 || a.header.Get("X-Lookupd-Index") != "4" || a.header.Get("X-Lookupd-Leader") != "a" {
				t.Errorf("%s%s: %d %v", path, query, a.status, a.header)
			}
			if got := a.header.Get("X-Lookupd-Stale-Ms"); got != stale {
				t.Errorf("%s%s: X-Lookupd-Stale-Ms %q, want %q", path, query, got, stale)
			}
		}
		for _, bad := range []string{"consistency=", "consistency=Stale", "consistency=x&consistency=stale"} {
			if a := p.do("GET " + path + bad); a.status != 400 || a.body != message("INVALID_ARG_CONSISTENCY") {
				t.Errorf("%s%s: %d %s", path, bad, a.status, a.body)
			}
		}
	}
	if a := p.do("GET /lookup?topic=nope"); a.header.Get("X-Lookupd-Index") != "4" {
		t.Errorf("a 404 of /lookup does not say which state it shows: %v", a.header)
	}
}

// wantUnavailable checks a 503: its code, and that the client will dial anew.
func wantUnavailable(t *testing.T, p *peer, request, code string) answer {
	t.Helper()
	a := p.do(request)
	body, contentType := message(code), nsqType
	if strings.HasPrefix(request, "GET /lookup?") || strings.HasPrefix(request, "GET /nodes?") {
		body, contentType = "", "" // some clients would take any JSON for an answer
	}
	if a.status != 503 || a.body != body || a.header.Get("X-Lookupd-Error") != code ||
		a.header.Get("X-Nsq-Content-Type") != contentType {
		t.Errorf("%s: %d %s %v, want 503 %s", request, a.status, a.body, a.header, code)
	}
	if a.header.Get("Retry-After") != "1" || !a.closed {
		t.Errorf("%s: closed %v, %v", request, a.closed, a.header)
	}
	return a
}

func TestReadsWithoutAQuorum(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p := serveSeeded(t, on(network))
		p.loseQuorum(time.Minute)
		for _, path := range registryReads {
			for _, query := range []string{"", "consistency=linearizable"} {
				if path == "/channels?topic=t&" && query == "" {
					a := p.do("GET " + path)
					if a.status != 200 || a.body != `{"channels":["c","d"]}` ||
						a.header.Get("X-Lookupd-Stale-Ms") != "1501" ||
						a.header.Get("X-Lookupd-Leader") != "none" || a.header.Get("X-Lookupd-Index") != "4" {
						t.Errorf("/channels did not fall back to a marked stale answer: %d %s %v",
							a.status, a.body, a.header)
					}
					continue
				}
				a := wantUnavailable(t, p, "GET "+path+query, "NO_QUORUM")
				if a.header.Get("X-Lookupd-Leader") != "none" {
					t.Errorf("%s: %v", path, a.header)
				}
			}
			if a := p.do("GET " + path + "consistency=stale"); a.status != 200 ||
				a.header.Get("X-Lookupd-Stale-Ms") != "1501" {
				t.Errorf("stale %s: %d %v", path, a.status, a.header)
			}
		}
		for _, request := range []string{"GET /ping", "GET /info", "GET /livez"} {
			if a := p.do(request); a.status != 200 {
				t.Errorf("%s without a quorum: %d", request, a.status)
			}
		}
	})
}

func TestQuorumTimeoutIsBelowASecondAndGives503(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p := serveSeeded(t, on(network))
		p.loseQuorum(time.Minute)
		for _, request := range []string{"GET /lookup?topic=t", "POST /topic/create?topic=x"} {
			began := time.Now()
			wantUnavailable(t, p, request, "NO_QUORUM")
			wantElapsed(t, began, 900*time.Millisecond)
		}
	})
}

func TestOnNoQuorumStale(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p := serveSeeded(t, on(network), func(c *httpapi.Config) { c.OnNoQuorumStale = true })
		p.loseQuorum(time.Minute)
		for _, path := range registryReads {
			if a := p.do("GET " + path); a.status != 200 || a.header.Get("X-Lookupd-Stale-Ms") != "1501" {
				t.Errorf("%s: %d %v", path, a.status, a.header)
			}
			wantUnavailable(t, p, "GET "+path+"consistency=linearizable", "NO_QUORUM")
		}
		wantUnavailable(t, p, "POST /topic/create?topic=x", "NO_QUORUM")
	})
}

func TestNotReady(t *testing.T) {
	t.Parallel()
	p := serveSeeded(t, func(c *httpapi.Config) { c.OnNoQuorumStale = true })
	p.notReady.Store(true)
	for _, path := range registryReads {
		for _, query := range []string{"", "consistency=stale", "consistency=linearizable"} {
			wantUnavailable(t, p, "GET "+path+query, "NOT_READY")
		}
	}
}

func TestErrorsOfTheClusterHaveTheirCodes(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		err    error
		status int
		code   string
	}{
		{fmt.Errorf("x: %w", cluster.ErrOverloaded), 503, "OVERLOADED"},
		{cluster.ErrStopped, 503, "STOPPING"},
		{fmt.Errorf("%w: no leader", cluster.ErrNoQuorum), 503, "NO_QUORUM"},
		{errors.New("disk on fire"), 500, "INTERNAL_ERROR"},
	} {
		n := newFakeCluster(t, "a").peers[0]
		n.fail = test.err
		p := serve(t, n)
		for _, request := range []string{"GET /topics", "POST /topic/create?topic=t", "POST /topic/delete?topic=%00"} {
			if a := p.do(request); a.status != test.status || a.body != message(test.code) {
				t.Errorf("%s after %v: %d %s", request, test.err, a.status, a.body)
			}
		}
	}
}

func TestLinearizableReadShowsWhatWasWrittenThroughAnotherPeer(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		c := newFakeCluster(t, "a", "b")
		b := serve(t, c.peers[1], on(network))
		c.setPaused(c.peers[1], true)
		c.propose(c.peers[0].id, registry.CreateTopic{Topic: "new"})
		if a := b.do("GET /topics?consistency=stale"); a.body != `{"topics":[]}` {
			t.Errorf("stale: %s", a.body)
		}
		got := make(chan answer, 1)
		go func() { got <- b.do("GET /topics") }()
		time.Sleep(transit) // The request now waits for its barrier.
		c.setPaused(c.peers[1], false)
		if a := testutil.Receive(t, got, "a response"); a.body != `{"topics":["new"]}` {
			t.Errorf("linearizable: %d %s", a.status, a.body)
		}
	})
}

func TestCachedResponsesCarryTheirIndex(t *testing.T) {
	t.Parallel()
	const entries = 300
	holds := map[string]func(index uint64) uint64{ // how many names an answer has at index
		"/lookup?topic=t":                   func(i uint64) uint64 { return (i + 2) / 3 },
		"/lookup?topic=t&consistency=stale": func(i uint64) uint64 { return (i + 2) / 3 },
		"/topics":                           func(i uint64) uint64 { return (i + 1) / 3 },
		"/nodes":                            func(i uint64) uint64 { return i / 3 },
	}
	p := serveOne(t)
	p.cluster.propose(p.id, registry.CreateChannel{Topic: "t", Channel: "name-1"})
	var acknowledged atomic.Uint64
	acknowledged.Store(1)
	var readers sync.WaitGroup
	for path, want := range holds {
		readers.Go(func() {
			for last := uint64(0); last < entries; {
				before := acknowledged.Load()
				a := p.do("GET " + path)
				index, err := strconv.ParseUint(a.header.Get("X-Lookupd-Index"), 10, 64)
				if err != nil || a.status != 200 || index < max(before, last) {
					t.Errorf("%s: %d %v, after index %d and %d acknowledged", path, a.status, a.header, last, before)
					return
				}
				last = index
				if got := uint64(strings.Count(a.body, "name-")); got != want(index) {
					t.Errorf("%s at index %d has %d names, want %d", path, index, got, want(index))
					return
				}
			}
		})
	}
	for i := uint64(2); i <= entries; i++ {
		name := fmt.Sprint("name-", i)
		var change registry.Command
		switch i % 3 {
		case 1:
			change = registry.CreateChannel{Topic: "t", Channel: name}
		case 2:
			change = registry.CreateTopic{Topic: name}
		case 0:
			info := nsqd("host")
			info.BroadcastAddress = name
			change = registry.OpenSession{Session: registry.SessionID{Node: p.id, Epoch: 1, Seq: i}, Producer: info}
		}
		_, index := p.cluster.propose(p.id, change)
		acknowledged.Store(index)
	}
	readers.Wait()
}

func TestEveryReadNeedsAQuorumOrIsMarkedStale(t *testing.T) {
	t.Parallel()
	p := serveOne(t, failsFast)
	p.loseQuorum(time.Minute)
	for _, route := range routesByAccess["lookup"] {
		request := requestFor(route) + "?topic=t"
		request = strings.Replace(request, "GET /v1/", "HEAD /v1/", 1) // This keeps streams from starting.
		if a := p.do(request); a.status != 503 {
			t.Errorf("%s: got %d, want 503", request, a.status)
		}
		if a := p.do(request + "&consistency=stale"); !a.isStale() {
			t.Errorf("%s: got %d %v, want a response that is marked as stale", request, a.status, a.header)
		}
	}
}

// overtakenNode is a peer that has applied all of its log since each barrier ended.
type overtakenNode struct{ *fakeNode }

func (overtakenNode) Await(context.Context, cluster.Consistency) (cluster.ReadInfo, error) {
	return cluster.ReadInfo{}, nil
}

func TestIndexHeaderIsThatOfTheStateAndNotOfTheBarrier(t *testing.T) {
	t.Parallel()
	p := serveSeeded(t, func(c *httpapi.Config) { c.Cluster = overtakenNode{c.Cluster.(*fakeNode)} })
	for _, path := range append([]string{"/v1/topics"}, registryReads...) {
		for range 2 { // The second response may come from the cache.
			if got := p.do("GET " + path).header.Get("X-Lookupd-Index"); got != "4" {
				t.Errorf("%s: got index %q, want 4", path, got)
			}
		}
	}
}

// closedNode is a peer whose state cannot be read.
type closedNode struct{ *fakeNode }

func (closedNode) View(func(*store.View) error) error { return cluster.ErrStopped }

func TestEveryReadFailsIfTheStateCannotBeRead(t *testing.T) {
	t.Parallel()
	p := serveOne(t, func(c *httpapi.Config) { c.Cluster = closedNode{c.Cluster.(*fakeNode)} })
	for _, route := range append([]string{"GET /channels"}, routesByAccess["lookup"]...) {
		if route == "GET /v1/events" { // It reads only the feed.
			continue
		}
		if a := p.do(requestFor(route) + "?topic=t"); a.status != 503 {
			t.Errorf("%s: got %d %s, want 503", route, a.status, a.body)
		}
	}
}
