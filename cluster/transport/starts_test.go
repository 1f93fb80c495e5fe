package transport_test

import (
	"errors"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/registry"
)

// meet opens the peers a and b on hosts of their own, and lets a dial b.
func meet(t *testing.T, known *addresses, nw *memnet.Network) (a, b *transport.Network) {
	t.Helper()
	a = known.open(t, nodeA, &handler{}, onHost(nw.Host("a")))
	b = known.open(t, nodeB, &handler{}, onHost(nw.Host("b")))
	if _, err := forward(within(t, soon), a, nodeB, "x"); err != nil {
		t.Fatal(err)
	}
	return a, b
}

func TestLaterStartIsRefusedWhileTheEarlierOneResponds(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, nw *memnet.Network) {
		a, original := meet(t, known, nw)
		clone := known.open(t, nodeB, &handler{}, onHost(nw.Host("clone")), atEpoch(2)) // It takes the address.
		wantRefusal := func(when string) {
			t.Helper()
			time.Sleep(redialBackoff)
			_, err := forward(within(t, soon), clone, nodeA, "x")
			if !transport.RefusedFor(err, transport.ErrDuplicateID) {
				t.Fatalf("%s, the clone gets %v", when, err)
			}
		}
		wantRefusal("at first")
		nw.Cut(nw.Host("b"))
		wantRefusal("if the original misses a probe")
		nw.Heal()

		a.CloseConnections(nodeB)
		if _, err := forward(within(t, soon), a, nodeB, "x"); err != nil || a.Epoch(nodeB) != 1 {
			t.Fatalf("a call returns %v, and reaches the epoch %d", err, a.Epoch(nodeB))
		}

		if err := original.Close(); err != nil {
			t.Fatal(err)
		}
		a.CloseConnections(nodeB)
		if _, err := forward(within(t, soon), a, nodeB, "x"); !errors.Is(err, transport.ErrUnreachable) {
			t.Fatalf("a call to the stopped original returns %v", err)
		}
		time.Sleep(redialBackoff)
		if _, err := forward(within(t, soon), clone, nodeA, "x"); err != nil {
			t.Errorf("once the original has gone, the clone gets %v", err)
		}
	})
}

func TestMovedPeerWaitsOnlyForAHostThatWasReachedLast(t *testing.T) {
	for name, test := range map[string]struct {
		isMissed bool
		want     time.Duration
	}{
		"the host has just failed": {false, 300 * time.Millisecond},
		"a dial to it has failed":  {true, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, known *addresses, nw *memnet.Network) {
				a, _ := meet(t, known, nw)
				nw.Cut(nw.Host("b"))
				if test.isMissed {
					a.CloseConnections(nodeB)
					if _, err := forward(within(t, soon), a, nodeB, "x"); err == nil {
						t.Fatal("the host still responds")
					}
				}
				moved := known.open(t, nodeB, &handler{}, onHost(nw.Host("new")), atEpoch(2))
				begin := time.Now()
				if _, err := forward(within(t, soon), moved, nodeA, "x"); err != nil {
					t.Fatal(err)
				}
				expectElapsed(t, begin, test.want, "the moved peer was admitted")

				nw.Heal() // The old process responds again, but the admission is final.
				moved.CloseConnections(nodeA)
				if _, err := forward(within(t, soon), moved, nodeA, "x"); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestStartIsRefusedIfItHasGoneBackAndMoved(t *testing.T) {
	t.Parallel()
	const accepted, refused = peerpb.Refusal_REFUSAL_NONE, peerpb.Refusal_REFUSAL_OLD_COPY
	for name, test := range map[string]struct {
		previousEpoch, beganTerm uint64
		address                  string
		isNonVoter               bool
		want                     peerpb.Refusal
	}{
		"both":                   {4, 1, "old:4162", false, refused},
		"only gone back":         {4, 1, "new:4162", false, accepted},
		"only moved":             {5, 1, "old:4162", false, accepted},
		"a peer of 0.6.0":        {0, 1, "", false, accepted},
		"a peer that has served": {4, 0, "old:4162", false, accepted},
		"at a non-voter":         {4, 1, "old:4162", true, accepted},
	} {
		n := newAddresses().open(t, nodeA, &handler{}, func(c *transport.Config) {
			c.Epochs, c.ActiveAt = map[registry.NodeID]uint64{nodeB: 5}, map[registry.NodeID]string{nodeB: "new:4162"}
			c.AcceptsOldData = func() bool { return test.isNonVoter }
		})
		welcome := greet(t, n, func(h *peerpb.Hello) {
			h.Epoch, h.PreviousEpoch, h.Address, h.BeganTerm = 9, test.previousEpoch, test.address, test.beganTerm
		})
		if got := welcome.GetRefusal(); got != test.want {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}

func TestPeerOfTheLastReleaseIsToldThatItCannotCatchUp(t *testing.T) {
	t.Parallel()
	const told, untold = peerpb.Refusal_REFUSAL_OLD_COPY, peerpb.Refusal_REFUSAL_OLD_EPOCH
	for name, test := range map[string]struct {
		protocol uint32
		seen     uint64
		want     peerpb.Refusal
	}{
		"after an epoch from the clock": {1, 1e12, told},
		"after a counted epoch":         {1, 5, untold},
		"this release":                  {2, 1e12, untold},
	} {
		n := newAddresses().open(t, nodeA, &handler{}, func(c *transport.Config) {
			c.Epochs = map[registry.NodeID]uint64{nodeB: test.seen}
		})
		got := greet(t, n, func(h *peerpb.Hello) { h.MaxProtocol, h.BeganTerm = test.protocol, 1 }).GetRefusal()
		if got != test.want || !n.RefusedOldData(nodeB) {
			t.Errorf("%s: got %v, want %v and a record of the refusal", name, got, test.want)
		}
	}
}

// A clone that one peer has admitted exits at the next one's refusal, and must not keep the original from restarting.
func TestOnlyAStartWithProgressMovesAPeer(t *testing.T) {
	t.Parallel()
	activeAt := ""
	n := newAddresses().open(t, nodeA, &handler{}, func(c *transport.Config) {
		c.SawActive = func(_ registry.NodeID, address string) { activeAt = address }
	})
	greet(t, n, func(h *peerpb.Hello) { h.Address = "b:4162" })
	if n.Saw(nodeB, transport.Progress{}); activeAt != "" {
		t.Errorf("a peer that is starting is active at %s", activeAt)
	}
	if n.Saw(nodeB, transport.Progress{Term: 1}); activeAt != "b:4162" {
		t.Errorf("the peer is active at %q", activeAt)
	}
}
