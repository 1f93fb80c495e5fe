package httpapi_test

import (
	"context"
	"testing"
	"time"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestChannelDeleteSucceedsOncePerPeer(t *testing.T) {
	t.Parallel()
	c := newFakeCluster(t, "a", "b", "c")
	var peers []*peer
	for _, n := range c.peers {
		peers = append(peers, serve(t, n))
	}
	for round := range 2 {
		wantDone(t, peers[round], "POST /channel/create?topic=t&channel=c")
		for i := range peers {
			wantDone(t, peers[(round+i)%3], "POST /channel/delete?topic=t&channel=c")
		}
		for i, p := range peers {
			if a := p.do("POST /channel/delete?topic=t&channel=c"); a.status != 404 ||
				a.body != message("CHANNEL_NOT_FOUND") {
				t.Errorf("a repeat on peer %d: %d %s", i, a.status, a.body)
			}
		}
	}
}

func TestChannelDeletedElsewhereIsForgotten(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		const request = "POST /channel/delete?topic=t&channel=c"
		c := newFakeCluster(t, "a", "b")
		a, b := c.peers[0], serve(t, c.peers[1], on(network))
		notFound := func(what string) {
			t.Helper()
			if got := b.do(request); got.status != 404 {
				t.Errorf("%s: %d %s", what, got.status, got.body)
			}
		}
		deleteOn := func(n *fakeNode) {
			t.Helper()
			c.propose(a.id, registry.CreateChannel{Topic: "t", Channel: "c"})
			if results, _ := c.propose(n.id,
				registry.DeleteChannel{Topic: "t", Channel: "c"}); results[0] != registry.ResultChanged {
				t.Fatalf("delete: %v", results)
			}
		}
		notFound("never deleted")

		deleteOn(a)
		wantDone(t, b, request)
		notFound("a second time")

		deleteOn(a)
		time.Sleep(time.Minute - transit)
		wantDone(t, b, request)

		deleteOn(a)
		time.Sleep(time.Minute)
		notFound("after a minute")

		deleteOn(a)
		deleteOn(b.fakeNode)
		notFound("deleted here last")

		deleteOn(a)
		c.propose(a.id, registry.CreateChannel{Topic: "t", Channel: "c"})
		wantDone(t, b, request) // This request actually deletes the channel.
		notFound("deleted here, after another's delete")
	})
}

func TestRepeatedChannelDeleteWaitsForLocalApply(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		c := newFakeCluster(t, "a", "b")
		b := serve(t, c.peers[1], on(network))
		c.propose(c.peers[0].id, registry.CreateChannel{Topic: "t", Channel: "c"})
		c.setPaused(c.peers[1], true)
		c.propose(c.peers[0].id, registry.DeleteChannel{Topic: "t", Channel: "c"})
		got := make(chan answer, 1)
		go func() { got <- b.do("POST /channel/delete?topic=t&channel=c") }()
		testutil.Eventually(t, func() error { return c.logIsAtLeast(3) })
		c.setPaused(c.peers[1], false)
		// The peer proposes the delete once more, in case a queued REGISTER has been committed meanwhile.
		if a := testutil.Receive(t, got, "a response"); a.status != 200 || a.header.Get("X-Lookupd-Index") != "4" {
			t.Errorf("%d %s %v", a.status, a.body, a.header)
		}
	})
}

func TestReplayedDeletionsAreIgnored(t *testing.T) {
	t.Parallel()
	const request = "POST /channel/delete?topic=t&channel=c"
	c := newFakeCluster(t, "a", "b")
	a, b := c.peers[0], serve(t, c.peers[1])
	remove := func() (index uint64) {
		c.propose(a.id, registry.CreateChannel{Topic: "t", Channel: "c"})
		_, index = c.propose(a.id, registry.DeleteChannel{Topic: "t", Channel: "c"})
		return index
	}
	b.notReady.Store(true)
	remove()
	if got := b.do(request); got.status != 404 {
		t.Errorf("while it is not ready: %d %s", got.status, got.body)
	}
	b.readyAt.Store(remove())
	b.notReady.Store(false)
	if got := b.do(request); got.status != 404 {
		t.Errorf("from before it was ready: %d %s", got.status, got.body)
	}
	remove()
	wantDone(t, b, request)
}

func TestDeletionUnderAnOlderIDCountsAsLocal(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	p.cluster.propose(p.id, registry.CreateChannel{Topic: "t", Channel: "c"})
	p.cluster.propose("a-0000beef", registry.DeleteChannel{Topic: "t", Channel: "c"})
	if a := p.do("POST /channel/delete?topic=t&channel=c"); a.status != 404 {
		t.Errorf("%d %s", a.status, a.body)
	}
}

// queueingNode is a peer whose cluster may have the REGISTER of a channel queued.
type queueingNode struct {
	*fakeNode
	find func(*fakeNode) (found, certain bool)
}

func (n queueingNode) FindPendingChannel(context.Context, registry.Name) (found, certain bool) {
	return n.find(n.fakeNode)
}

func TestChannelDeleteOverridesAQueuedRegister(t *testing.T) {
	t.Parallel()
	name := registry.Name{Topic: "t", Channel: "c"}
	for what, tt := range map[string]struct {
		find      func(*fakeNode) (found, certain bool)
		status    int
		overrides bool
	}{
		"a peer lists it":         {func(*fakeNode) (bool, bool) { return true, true }, 200, true},
		"a peer does not respond": {func(*fakeNode) (bool, bool) { return false, false }, 404, true},
		"no peer lists it":        {func(*fakeNode) (bool, bool) { return false, true }, 404, false},
		"it is committed meanwhile": {func(n *fakeNode) (bool, bool) {
			n.cluster.propose(n.id, registry.CreateChannel(name))
			return false, true
		}, 200, true},
	} {
		t.Run(what, func(t *testing.T) {
			p := serveOne(t, func(c *httpapi.Config) { c.Cluster = queueingNode{c.Cluster.(*fakeNode), tt.find} })
			_, received := p.cluster.propose(p.id, registry.RaiseFormat{Format: store.RepairFormat})
			if a := p.do("POST /channel/delete?topic=t&channel=c"); a.status != tt.status {
				t.Errorf("delete: %d %s", a.status, a.body)
			}
			results, _ := p.cluster.propose(p.id,
				registry.UnlessDeleted{Command: registry.CreateChannel(name), After: received})
			if overrides := results[0] == registry.ResultDeleted; overrides != tt.overrides {
				t.Errorf("the queued REGISTER has the result %v", results[0])
			}
		})
	}
}

func TestDeletionAtAnotherPeerDoesNotHideAFailedCommit(t *testing.T) {
	t.Parallel()
	p, _ := serveUnsure(t)
	p.cluster.propose("b-00000000", registry.DeleteChannel{Topic: "t", Channel: "c"})
	wantUnavailable(t, p, "POST /channel/delete?topic=t&channel=c", "NO_QUORUM")
}
