package httpapi_test

import (
	"context"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
)

// acceptingSessions has changes of every topic but "other", which are applied only when the test says so.
type acceptingSessions struct {
	pings
	agreesAt atomic.Uint64     // agreesAt, unless it is 0, is a log index at which no topic differs from its commands.
	waits    chan acceptedWait // waits has each call of AwaitAccepted.
	commits  chan uint64       // Each index ends one call.
}

// acceptedWait has the limits of one call of AwaitAccepted.
type acceptedWait struct {
	deadline time.Time
	timeout  time.Duration
}

func (s *acceptingSessions) CompareAccepted(topic string) (index uint64, differs bool) {
	index = s.agreesAt.Load()
	return index, index == 0 && topic != "other"
}

func (s *acceptingSessions) AwaitAccepted(ctx context.Context, _ string, timeout time.Duration) uint64 {
	deadline, _ := ctx.Deadline()
	s.waits <- acceptedWait{deadline, timeout}
	select {
	case index := <-s.commits:
		return index
	case <-time.After(timeout):
		return 0
	case <-ctx.Done():
		return 0
	}
}

func (s *acceptingSessions) nextWait(t *testing.T) acceptedWait {
	t.Helper()
	return testutil.Receive(t, s.waits, "a lookup to wait")
}

// serveAccepting serves a peer on which the nsqd "one" has the topic "t" at index 1.
func serveAccepting(t *testing.T, n *fakeNode, adjust ...func(*httpapi.Config)) (*peer, *acceptingSessions) {
	t.Helper()
	sessions := &acceptingSessions{waits: make(chan acceptedWait, 200), commits: make(chan uint64, 200)}
	n.producer(1, nsqd("one"), [2]string{"t"})
	return serve(t, n, append(adjust, func(c *httpapi.Config) { c.Sessions = sessions })...), sessions
}

// wantNSQDs fails unless the response is current, and lists that many nsqds.
func (c *client) wantNSQDs(nsqds int) {
	c.t.Helper()
	status, body, header := c.answer()
	isStale := header.Get(api.HeaderStale) != ""
	if status != http.StatusOK || isStale || strings.Count(body, "broadcast_address") != nsqds {
		c.t.Errorf("got %d %s %v, want a current response with %d nsqds", status, body, header, nsqds)
	}
}

func TestLookupShowsWhatItHasWaitedFor(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		for _, query := range []string{"", "&consistency=linearizable", "&wait=1m", "&wait=1m&index=0"} {
			n := newFakeCluster(t, "a").peers[0]
			p, sessions := serveAccepting(t, n, on(network))
			p.do("GET /lookup?topic=t&consistency=stale") // This fills the cache.
			c := p.client(t)
			c.ask("/lookup?topic=t" + query)
			sessions.nextWait(t)
			n.producer(2, nsqd("two"), [2]string{"t"})
			sessions.commits <- 2
			c.wantNSQDs(2)
			if len(sessions.waits) > 0 {
				t.Errorf("%q: the lookup has waited twice", query)
			}
		}
	})
}

// oldBarrier has read barriers that began when index 1 was the latest.
type oldBarrier struct{ *fakeNode }

func (n oldBarrier) Await(ctx context.Context, c cluster.Consistency) (cluster.ReadInfo, error) {
	info, err := n.fakeNode.Await(ctx, c)
	info.Index = 1
	return info, err
}

func TestLookupThatNeedNotWaitBypassesAnOlderCachedResponse(t *testing.T) {
	t.Parallel()
	n := newFakeCluster(t, "a").peers[0]
	p, sessions := serveAccepting(t, n, func(c *httpapi.Config) { c.Cluster = oldBarrier{n} })
	p.do("GET /lookup?topic=t&consistency=stale") // This fills the cache.
	n.producer(2, nsqd("two"), [2]string{"t"})
	sessions.agreesAt.Store(2)
	c := p.client(t)
	c.ask("/lookup?topic=t")
	c.wantNSQDs(2)
	if len(sessions.waits) > 0 {
		t.Error("the lookup has waited")
	}
}

func TestOnlyLinearizableLookupsOfTheTopicWait(t *testing.T) {
	t.Parallel()
	p, sessions := serveAccepting(t, newFakeCluster(t, "a").peers[0])
	for _, request := range []string{
		"GET /lookup?topic=other", "GET /lookup?topic=t&consistency=stale", "GET /channels?topic=t",
		"GET /topics?topic=t", "GET /nodes?topic=t", "GET /v1/nsqds?topic=t", "HEAD /v1/watch?topic=t",
	} {
		if p.do(request); len(sessions.waits) > 0 {
			t.Fatalf("%s has waited", request)
		}
	}
}

func TestLookupTakesOneBarrierWhetherOrNotItWaits(t *testing.T) {
	t.Parallel()
	n := &observedNode{fakeNode: newFakeCluster(t, "a").peers[0]}
	p, sessions := serveAccepting(t, n.fakeNode, func(c *httpapi.Config) { c.Cluster = n })
	sessions.commits <- 1
	for _, topic := range []string{"other", "t"} {
		p.do("GET /lookup?topic=" + topic)
		if got := n.barriers.Swap(0); got != 1 {
			t.Errorf("a lookup of %s took %d barriers", topic, got)
		}
	}
}

func TestLookupDoesNotWaitWithoutAQuorum(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		for want, mode := range map[int]func(*httpapi.Config){
			http.StatusServiceUnavailable: func(*httpapi.Config) {},
			http.StatusOK:                 withFallback,
		} {
			p, sessions := serveAccepting(t, newFakeCluster(t, "a").peers[0], on(network), mode)
			p.loseQuorum(time.Millisecond)
			if a := p.do("GET /lookup?topic=t"); a.status != want || len(sessions.waits) > 0 {
				t.Errorf("got %d after %d waits, want %d after none", a.status, len(sessions.waits), want)
			}
		}
	})
}

// The leader lists an nsqd that it cannot repair within 1.8 s. A consumer whose lookup ended sooner would find that
// nsqd only a minute later, when another channel has taken its messages.
func TestLimitsOfTheWaitOfALookup(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		const forCommits = 500 * time.Millisecond
		timeouts := map[string]time.Duration{"": 1900 * time.Millisecond, "&wait=1m": 900 * time.Millisecond}
		for query, inAll := range timeouts {
			p, sessions := serveAccepting(t, newFakeCluster(t, "a").peers[0], on(network))
			c := p.client(t)
			asked := time.Now()
			c.ask("/lookup?topic=t" + query)
			wait := sessions.nextWait(t)
			if (wait.deadline.Sub(asked)-inAll).Abs() >= transit || wait.timeout != forCommits {
				t.Errorf("%q: the lookup waits for %+v, want %v for commits and %v in all",
					query, wait, forCommits, inAll)
			}
			sessions.commits <- 1
			c.wantNSQDs(1)
		}
	})
}

// A client that times its long polls closely would otherwise give them up.
func TestLookupWaitsOnlyForWhatRemainsOfTheQuorumTimeout(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		n := newFakeCluster(t, "a").peers[0]
		n.slow = make(chan struct{})
		p, sessions := serveAccepting(t, n, on(network))
		c := p.client(t)
		c.ask("/lookup?topic=t&index=1&wait=1ms")
		latest := time.Now().Add(900*time.Millisecond + transit)
		time.Sleep(600 * time.Millisecond)
		close(n.slow)
		if deadline := sessions.nextWait(t).deadline; deadline.After(latest) {
			t.Errorf("the wait exceeds the quorum timeout by %v", deadline.Sub(latest))
		}
		sessions.commits <- 1
		c.wantNSQDs(1)
	})
}

func TestLookupSucceedsIfItsWaitTimesOut(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p, _ := serveAccepting(t, newFakeCluster(t, "a").peers[0], on(network))
		c, asked := p.client(t), time.Now()
		c.ask("/lookup?topic=t") // The change is never committed.
		c.wantNSQDs(1)
		wantElapsed(t, asked, 500*time.Millisecond)
	})
}

func TestWaitingLookupsAreBounded(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p, sessions := serveAccepting(t, newFakeCluster(t, "a").peers[0], on(network))
		waiters, other := make([]*client, 128), p.client(t)
		for range 2 { // The second round shows that the first has released its slots.
			for i := range waiters {
				waiters[i] = p.client(t)
				waiters[i].ask("/lookup?topic=t")
				sessions.nextWait(t)
			}
			other.ask("/lookup?topic=t")
			other.wantNSQDs(1)
			if len(sessions.waits) > 0 {
				t.Fatal("a lookup beyond the limit has waited")
			}
			for range waiters {
				sessions.commits <- 1
			}
			for _, waiter := range waiters {
				waiter.wantNSQDs(1)
			}
		}
	})
}
