package transport_test

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func from(node string) func(*peerpb.Hello) {
	return func(h *peerpb.Hello) { h.From = node }
}

func TestConnectionsPerNode(t *testing.T) {
	n := newAddresses().open(t, "a-00000001", &handler{})
	var last net.Conn
	for i := range transport.MaxConnectionsPerPeer {
		var w *peerpb.Welcome
		w, last = greetOn(t, n, func(h *peerpb.Hello) { h.Kind = []peerpb.Kind{peerpb.Kind_KIND_CALLS, peerpb.Kind_KIND_RAFT}[i%2] })
		if w.GetRefusal() != peerpb.Refusal_REFUSAL_NONE {
			t.Fatalf("connection %d: %v", i, w)
		}
	}
	if w := greet(t, n, from("b-00000002")); w.GetRefusal() != peerpb.Refusal_REFUSAL_BUSY {
		t.Fatalf("one above the limit: %v", w)
	}
	for name, change := range map[string]func(*peerpb.Hello){
		"another peer":            from("c-00000003"),
		"a foreigner with its id": func(h *peerpb.Hello) { h.ClusterId = "" },
	} {
		if w := greet(t, n, change); w.GetRefusal() != peerpb.Refusal_REFUSAL_NONE {
			t.Fatalf("%s: %v", name, w)
		}
	}
	if err := last.Close(); err != nil {
		t.Fatal(err)
	}
	testutil.Eventually(t, func() error {
		if w := greet(t, n, from("b-00000002")); w.GetRefusal() != peerpb.Refusal_REFUSAL_NONE {
			return fmt.Errorf("after one ended: %v", w)
		}
		return nil
	})
	if w := greet(t, n, func(h *peerpb.Hello) { h.Epoch, h.RunId = 2, runID('B') }); w.GetRefusal() != peerpb.Refusal_REFUSAL_NONE {
		t.Fatalf("a later start: %v", w)
	}
}

func TestConnectionsInAll(t *testing.T) {
	n := newAddresses().open(t, "a-00000001", &handler{})
	fill := func(count int, change func(*peerpb.Hello)) {
		t.Helper()
		for i := range count {
			w := greet(t, n, func(h *peerpb.Hello) {
				change(h)
				h.From = fmt.Sprintf("%s%d-00000002", h.From, i/transport.MaxConnectionsPerPeer)
			})
			if w.GetRefusal() != peerpb.Refusal_REFUSAL_NONE {
				t.Fatalf("connection %d: %v", i, w)
			}
		}
	}
	fresh := func(h *peerpb.Hello) { h.From, h.ClusterId = "fresh", "" }
	fill(transport.MaxConnections/2, fresh)
	if w := greet(t, n, fresh); w.GetRefusal() != peerpb.Refusal_REFUSAL_BUSY {
		t.Fatalf("one fresh above the limit: %v", w)
	}
	fill(transport.MaxConnections/2, from("ours"))
	if w := greet(t, n, from("z-00000009")); w.GetRefusal() != peerpb.Refusal_REFUSAL_BUSY {
		t.Fatalf("one above the limit: %v", w)
	}
	if got := n.Refused(); got < 1 {
		t.Fatalf("%d were counted", got)
	}
	if got, want := n.Inbound(), transport.MaxConnections; got != want {
		t.Fatalf("%d are open, not %d", got, want)
	}
}

// A connection above the limit waits until a silent one has timed out.
func TestSilentHandshakesWaitForTheirTurn(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, nw *memnet.Network) {
		n := known.open(t, nodeA, &handler{}, onHost(nw.Host("a")))
		begin := time.Now()
		for i := range transport.MaxHandshakes {
			dialFrom(t, nw.Host(fmt.Sprint("silent", i%2)), n)
		}
		time.Sleep(time.Second)
		if under := n.HandshakesUnderWay(); under != transport.MaxHandshakes {
			t.Fatalf("%d handshakes are under way", under)
		}
		if w := greet(t, n, from(nodeB)); w.GetRefusal() != peerpb.Refusal_REFUSAL_NONE {
			t.Fatalf("got %v", w)
		}
		expectElapsed(t, begin, handshakeTimeout, "it was served")
	})
}

// A host that connects and stays silent takes neither all handshakes nor all places in their queue.
func TestHandshakesOfOneAddress(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, nw *memnet.Network) {
		n, silent := known.open(t, nodeA, &handler{}, onHost(nw.Host("a"))), nw.Host("silent")
		for range 3 * transport.MaxHandshakes {
			dialFrom(t, silent, n)
		}
		begin := time.Now()
		ends(t, dialFrom(t, silent, n))
		if under := n.HandshakesUnderWay(); under != transport.MaxHandshakes/2 {
			t.Errorf("%d handshakes are under way", under)
		}
		if w := greet(t, n, from(nodeB)); w.GetRefusal() != peerpb.Refusal_REFUSAL_NONE {
			t.Fatalf("from another address: %v", w)
		}
		expectElapsed(t, begin, 0, "one too many was refused, and another address served")
	})
}

// TestNineRafts: elections in the largest cluster stay below the limits.
func TestNineRafts(t *testing.T) {
	t.Parallel()
	known := newAddresses()
	var ids []registry.NodeID
	for i := range 9 {
		ids = append(ids, registry.NodeID(fmt.Sprintf("%c-0000000%d", 'a'+i, i+1)))
	}
	lines := &lockedBuffer{}
	var peers []*raftPeer
	for _, id := range ids {
		peers = append(peers, known.raft(t, id, members(ids...), logTo(lines)))
	}
	for range 3 {
		leader := leaderOf(t, peers)
		testutil.Eventually(t, func() error {
			if err := leader.Apply([]byte("x"), time.Second).Error(); err != nil {
				leader = leaderOf(t, peers)
				return err
			}
			return nil
		})
		for _, p := range peers { // all dial anew, at once
			for _, id := range ids {
				p.network.CloseConnections(id)
			}
		}
		testutil.Eventually(t, func() error {
			leader = leaderOf(t, peers)
			return leader.VerifyLeader().Error()
		})
		if err := leader.LeadershipTransfer().Error(); err != nil {
			t.Log("no transfer:", err)
		}
	}
	testutil.Eventually(t, func() error { return leaderOf(t, peers).Apply([]byte("y"), time.Second).Error() })
	if strings.Contains(lines.String(), "too many handshakes") {
		t.Errorf("connections were refused:\n%s", lines.String())
	}
}

func TestDialOfABlackHole(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, nw *memnet.Network) {
		a := known.open(t, nodeA, &handler{})
		known.open(t, nodeB, &handler{}, onHost(nw.Host("b")))
		nw.Cut(nw.Host("b"))
		begin := time.Now()
		if _, err := forward(t.Context(), a, nodeB, "x"); !errors.Is(err, transport.ErrUnreachable) {
			t.Fatalf("got %v", err)
		}
		expectElapsed(t, begin, time.Second, "the dial has failed")
		nw.Heal()
		time.Sleep(redialBackoff)
		if _, err := forward(t.Context(), a, nodeB, "x"); err != nil {
			t.Fatal(err)
		}
	})
}
