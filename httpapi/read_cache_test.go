package httpapi_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// heldViews is a peer whose views are used only when they are let go.
type heldViews struct {
	*fakeNode
	opened chan struct{}
	letGo  chan struct{}
	// testEnded lets go of the views of a failed test, whose cleanup could otherwise not close the state.
	testEnded <-chan struct{}
}

func (n *heldViews) View(fn func(*store.View) error) error {
	return n.fsm.View(func(v *store.View) error {
		n.opened <- struct{}{}
		select {
		case <-n.letGo:
		case <-n.testEnded:
		}
		return fn(v)
	})
}

func serveHeld(t *testing.T, adjust ...func(*httpapi.Config)) (*peer, *heldViews) {
	t.Helper()
	held := &heldViews{
		fakeNode: newFakeCluster(t, "a").peers[0],
		opened:   make(chan struct{}, 100), letGo: make(chan struct{}), testEnded: t.Context().Done(),
	}
	return serve(t, held.fakeNode, append(adjust, func(c *httpapi.Config) { c.Cluster = held })...), held
}

// Readers that find nothing rendered share one rendering, but never one whose
// view is older than their barrier.
func TestReadersShareARendering(t *testing.T) {
	t.Parallel()
	const readers = 8
	p, held := serveHeld(t)
	old, answers := make(chan answer, 1), make(chan answer, readers)
	go func() { old <- p.do("GET /topics") }()
	testutil.Receive(t, held.opened, "a request to read the state")
	p.cluster.propose(p.id, registry.CreateTopic{Topic: "new"})
	for range readers {
		go func() { answers <- p.do("GET /topics") }()
	}
	close(held.letGo)
	a := testutil.Receive(t, old, "the first response")
	if a.status != 200 || a.header.Get("X-Lookupd-Index") != "0" {
		t.Errorf("the first: %d %s %v", a.status, a.body, a.header)
	}
	for range readers {
		a := testutil.Receive(t, answers, "a response")
		if a.status != 200 || a.body != `{"topics":["new"]}` || a.header.Get("X-Lookupd-Index") != "1" {
			t.Errorf("%d %s %v", a.status, a.body, a.header)
		}
	}
	if n := len(held.opened); n > 1 {
		t.Errorf("%d more views for %d readers", n, readers)
	}
}

func TestErrorsAreNotCached(t *testing.T) {
	t.Parallel()
	p, held := serveHeld(t)
	close(held.letGo)
	for range 3 {
		if a := p.do("GET /lookup?topic=t"); a.status != 404 || a.body != message("TOPIC_NOT_FOUND") ||
			a.header.Get("X-Lookupd-Index") != "0" {
			t.Errorf("%d %s %v", a.status, a.body, a.header)
		}
	}
	p.cluster.propose(p.id, registry.CreateTopic{Topic: "t"})
	if a := p.do("GET /lookup?topic=t"); a.status != 200 {
		t.Errorf("%d %s", a.status, a.body)
	}
}

// /debug is all of the registry, which one reader at a time walks through.
func TestDebugIsLimited(t *testing.T) {
	t.Parallel()
	p, held := serveHeld(t)
	answers := make(chan answer, 3)
	for range 3 {
		go func() { answers <- p.do("GET /debug") }()
	}
	a := testutil.Receive(t, answers, "one request to be refused")
	if a.status != 503 || a.body != message("OVERLOADED") || a.header.Get("Retry-After") == "" {
		t.Errorf("one too many: %d %s", a.status, a.body)
	}
	testutil.Receive(t, held.opened, "a request to read the state")
	if n := len(held.opened); n > 0 {
		t.Errorf("%d read beside the first", n)
	}
	close(held.letGo)
	for range 2 {
		if a := testutil.Receive(t, answers, "a response"); a.status != 200 {
			t.Errorf("%d %s", a.status, a.body)
		}
	}
	testutil.Eventually(t, func() error { // a place is given back when all is written
		if a := p.do("GET /debug"); a.status != 200 {
			return fmt.Errorf("%d %s", a.status, a.body)
		}
		return nil
	})
}

func TestScanWaitsForAnotherForTenSeconds(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p, held := serveHeld(t, on(network))
		defer close(held.letGo)
		p.client(t).ask("/topics")
		testutil.Receive(t, held.opened, "a request to read the state")
		began := time.Now()
		wantUnavailable(t, p, "GET /nodes?", "OVERLOADED")
		wantElapsed(t, began, 10*time.Second)
	})
}

// bodyAddress records where a response body is in memory, which shows whether it was rendered again.
type bodyAddress struct {
	http.ResponseWriter
	first *byte
}

func (w *bodyAddress) Write(b []byte) (int, error) {
	w.first = &b[0]
	return len(b), nil
}

func (p *peer) lookupAddress(topic string) *byte {
	w := &bodyAddress{ResponseWriter: httptest.NewRecorder()}
	p.server.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/lookup?topic="+topic, nil))
	return w.first
}

func TestUnrelatedWritesKeepALookupCached(t *testing.T) {
	t.Parallel()
	p, other := serveOne(t), nsqd("other")
	p.cluster.propose(p.id, registry.CreateChannel{Topic: "t", Channel: "c"})
	p.producer(1, nsqd("n"), [2]string{"t", ""})
	first, id := p.lookupAddress("t"), registry.SessionID{Node: p.id, Epoch: 1, Seq: 1}
	for _, command := range []registry.Command{
		registry.Register{Session: id, Producer: nsqd("n").ID(), Topic: "t", Channel: "c"},
		registry.Register{Session: id, Producer: nsqd("n").ID(), Topic: "u"},
		registry.OpenSession{Session: id, Producer: other},
		registry.Register{Session: id, Producer: other.ID(), Topic: "u", Channel: "c"},
		registry.Tombstone{Topic: "u", Node: nsqd("n").HTTPAddress()},
		registry.SetDrain{Producer: other.ID(), On: true},
		registry.CloseSession{Session: id, Producer: other.ID()},
		registry.DeleteTopic{Topic: "u"},
	} {
		if results, _ := p.cluster.propose(p.id, command); results[0] != registry.ResultChanged {
			t.Fatalf("%#v: %v", command, results)
		}
		if p.lookupAddress("t") != first {
			t.Fatalf("the lookup was rendered again after %#v", command)
		}
	}
}

func TestConcurrentMissesShareOneLookup(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		const readers = 8
		p, held := serveHeld(t, on(network))
		p.cluster.propose(p.id, registry.CreateTopic{Topic: "t"})
		p.slow = make(chan struct{})
		bodies := make(chan *byte, readers)
		for range readers {
			go func() { bodies <- p.lookupAddress("t") }()
		}
		testutil.Eventually(t, func() error {
			if n := p.reading.Load(); n < readers {
				return fmt.Errorf("%d readers wait for their barriers", n)
			}
			return nil
		})
		close(p.slow)
		testutil.Receive(t, held.opened, "a request to read the state")
		close(held.letGo)
		first := testutil.Receive(t, bodies, "a response")
		for range readers - 1 {
			if testutil.Receive(t, bodies, "a response") != first {
				t.Error("a reader has rendered its own response")
			}
		}
	})
}

func TestLowMemoryEmptiesTheCache(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p := serveOne(t, on(network), func(c *httpapi.Config) { c.Overloaded = func() bool { return true } })
		p.cluster.propose(p.id, registry.CreateTopic{Topic: "t"})
		first := p.lookupAddress("t")
		testutil.Eventually(t, func() error {
			if p.lookupAddress("t") == first {
				return errors.New("the response is still cached")
			}
			return nil
		})
	})
}

// The connection holds back the first parts of a response. The sizes cross net/http's buffers and that limit.
func TestLookupsOfAnySizeArriveWhole(t *testing.T) {
	t.Parallel()
	p, registered := serveOne(t), 0
	for _, nsqds := range []int{1, 15, 23, 24, 25, 50, 350, 450} {
		for ; registered < nsqds; registered++ {
			p.producer(1, nsqd(fmt.Sprint("n", registered)), [2]string{"t", ""})
		}
		want := plainLookup(t, p.fakeNode, "t", "")
		for _, version := range []string{"HTTP/1.0", "HTTP/1.1"} {
			for _, connection := range []string{"close", "keep-alive"} {
				request := "GET /lookup?topic=t " + version + "\r\nHost: a\r\nConnection: " + connection + "\r\n\r\n"
				if got := p.raw(request, "GET").body; got != want {
					t.Errorf("%d nsqds, %s, %s: got %d bytes, want %d", nsqds, version, connection, len(got), len(want))
				}
			}
		}
	}
}
