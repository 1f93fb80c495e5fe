package httpapi_test

import (
	"fmt"
	"testing"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// heldViews is a peer whose views are used only when they are let go.
type heldViews struct {
	*fakeNode
	opened chan struct{}
	letGo  chan struct{}
}

func (n *heldViews) View(fn func(*store.View) error) error {
	return n.fsm.View(func(v *store.View) error {
		n.opened <- struct{}{}
		<-n.letGo
		return fn(v)
	})
}

func serveHeld(t *testing.T, adjust ...func(*httpapi.Config)) (*peer, *heldViews) {
	t.Helper()
	held := &heldViews{
		fakeNode: newFakeCluster(t, "a").peers[0],
		opened:   make(chan struct{}, 100), letGo: make(chan struct{}),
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
	<-held.opened
	p.cluster.propose(p.id, registry.CreateTopic{Topic: "new"})
	for range readers {
		go func() { answers <- p.do("GET /topics") }()
	}
	close(held.letGo)
	if a := <-old; a.status != 200 || a.header.Get("X-Lookupd-Index") != "0" {
		t.Errorf("the first: %d %s %v", a.status, a.body, a.header)
	}
	for range readers {
		if a := <-answers; a.status != 200 || a.body != `{"topics":["new"]}` || a.header.Get("X-Lookupd-Index") != "1" {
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
	if a := <-answers; a.status != 503 || a.body != message("OVERLOADED") || a.header.Get("Retry-After") == "" {
		t.Errorf("one too many: %d %s", a.status, a.body)
	}
	<-held.opened
	if n := len(held.opened); n > 0 {
		t.Errorf("%d read beside the first", n)
	}
	close(held.letGo)
	for range 2 {
		if a := <-answers; a.status != 200 {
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
