package transport_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/memnet"
)

// echoTerm returns the term with which nodeB responds to a call that StartCall has begun.
func echoTerm(ctx context.Context, n *transport.Network, term uint64) (uint64, error) {
	resp := &peerpb.ConfirmResponse{}
	err := n.StartCall(ctx, nodeB, &peerpb.ConfirmRequest{Term: term}, resp)()
	return resp.Term, err
}

// openDirect makes the calls after which n has a direct connection to nodeB.
func openDirect(t *testing.T, n *transport.Network) {
	t.Helper()
	for range 2 {
		if _, err := echoTerm(within(t, soon), n, 0); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
	}
	if got := len(n.Connections()); got != 2 {
		t.Fatalf("%d connections are open, want a multiplexed and a direct one", got)
	}
}

// slowTerms responds with the term of a request, after as many seconds.
func slowTerms() *handler {
	return &handler{confirm: func(ctx context.Context, req *peerpb.ConfirmRequest) *peerpb.ConfirmResponse {
		select {
		case <-time.After(time.Duration(req.Term) * time.Second):
		case <-ctx.Done():
		}
		return &peerpb.ConfirmResponse{Term: req.Term}
	}}
}

func TestDirectCallNeedsNoTimerAtThePeerAndNamesItsCaller(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, _ *memnet.Network) {
		confirm := func(ctx context.Context, _ *peerpb.ConfirmRequest) *peerpb.ConfirmResponse {
			_, hasDeadline := ctx.Deadline()
			return &peerpb.ConfirmResponse{Ok: !hasDeadline && transport.From(ctx) == nodeA}
		}
		known.open(t, nodeB, &handler{confirm: confirm})
		a, resp := known.open(t, nodeA, &handler{}), &peerpb.ConfirmResponse{}
		openDirect(t, a)
		if err := a.StartCall(within(t, soon), nodeB, &peerpb.ConfirmRequest{}, resp)(); err != nil || !resp.Ok {
			t.Errorf("got {%v}, %v", resp, err)
		}
	})
}

// A response to an earlier request would confirm a leader for readers that have arrived since.
func TestLateResponseDoesNotReachTheNextCall(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, _ *memnet.Network) {
		known.open(t, nodeB, slowTerms())
		a := known.open(t, nodeA, &handler{})
		openDirect(t, a)
		begin := time.Now()
		if _, err := echoTerm(within(t, time.Second), a, 2); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got %v", err)
		}
		expectElapsed(t, begin, time.Second, "the call has ended")
		for range 3 {
			if got, err := echoTerm(within(t, soon), a, 1); err != nil || got != 1 {
				t.Fatalf("got the response for term %d, %v", got, err)
			}
		}
		if got := len(a.Connections()); got != 2 {
			t.Errorf("%d connections are open, want the direct one back", got)
		}
	})
}

func TestAbandonedCallsCauseFewHandshakes(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, _ *memnet.Network) {
		var handshakes atomic.Int32
		known.open(t, nodeB, slowTerms(), func(c *transport.Config) {
			c.OnHandshake = func(net.Addr, error) { handshakes.Add(1) }
		})
		a := known.open(t, nodeA, &handler{})
		openDirect(t, a)
		handshakes.Store(0)
		for range 100 {
			if _, err := echoTerm(within(t, redialBackoff/20), a, 1); err == nil {
				t.Fatal("the call has succeeded")
			}
		}
		if got := handshakes.Load(); got > 5 {
			t.Errorf("%d handshakes in the time of 5 backoffs", got)
		}
		time.Sleep(time.Minute) // The abandoned calls end.
	})
}

func TestCallDoesNotWaitForTheDirectConnection(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, _ *memnet.Network) {
		known.open(t, nodeB, slowTerms())
		a, slow := known.open(t, nodeA, &handler{}), &peerpb.ConfirmResponse{}
		openDirect(t, a)
		wait := a.StartCall(within(t, soon), nodeB, &peerpb.ConfirmRequest{Term: 5}, slow)
		begin := time.Now()
		if got, err := echoTerm(within(t, soon), a, 1); err != nil || got != 1 {
			t.Errorf("the second call got the response for term %d, %v", got, err)
		}
		expectElapsed(t, begin, time.Second, "the second call has ended")
		if err := wait(); err != nil || slow.Term != 5 {
			t.Errorf("the first call got {%v}, %v", slow, err)
		}
	})
}

func TestFirstCallAfterARestartOfThePeerSucceeds(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, _ *memnet.Network) {
		a, b := known.open(t, nodeA, &handler{}), known.open(t, nodeB, &handler{})
		openDirect(t, a)
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		if got := len(a.Connections()); got != 0 {
			t.Errorf("%d connections to the stopped peer are open", got)
		}
		known.open(t, nodeB, &handler{}, atEpoch(2))
		openDirect(t, a)
	})
}

// That peer would refuse it, and log a warning each time.
func TestPeerOfTheFirstProtocolGetsNoDirectConnection(t *testing.T) {
	known := newAddresses()
	known.set(nodeB, releasedPeer{1, cluster, "0.6.0", 1}.listen(t))
	a := known.open(t, nodeA, &handler{})
	for range 200 {
		resp := &peerpb.StatusResponse{}
		if err := a.StartCall(within(t, soon), nodeB, &peerpb.StatusRequest{}, resp)(); err != nil {
			t.Fatal(err)
		}
	}
	if got := len(a.Connections()); got != 1 {
		t.Errorf("%d connections are open, want 1", got)
	}
}

func TestBadDirectRequestEndsItsConnection(t *testing.T) {
	n := newAddresses().open(t, nodeA, &handler{})
	for name, sent := range map[string]string{
		"too long":     "\xff\xff\xff\xff\x07",
		"no protobuf":  "\x02\xff\xff",
		"unknown type": "\x03\x0a\x01x",
	} {
		t.Run(name, func(t *testing.T) {
			_, c := greetOn(t, n, func(h *peerpb.Hello) { h.Kind = peerpb.Kind_KIND_DIRECT })
			if _, err := c.Write([]byte(sent)); err != nil {
				t.Fatal(err)
			}
			ends(t, c)
		})
	}
}
