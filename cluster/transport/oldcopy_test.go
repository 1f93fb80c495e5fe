package transport_test

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
)

func beganAt(progress transport.Progress) func(*transport.Config) {
	return func(c *transport.Config) { c.Began = func() transport.Progress { return progress } }
}

// TestJoinedPeerKnowsNoStart: a peer that has just joined knows how far another's data go, but
// not since which start. It does not take the other's next connection for a start with old data.
func TestJoinedPeerKnowsNoStart(t *testing.T) {
	known := newAddresses()
	var joined atomic.Bool
	known.open(t, "a-00000001", &handler{}, beganAt(transport.Progress{Term: 3, Index: 1056}))
	fresh := known.open(t, "b-00000002", &handler{}, func(c *transport.Config) {
		c.ClusterID = func() string {
			if joined.Load() {
				return cluster
			}
			return ""
		}
	})
	if _, err := call[peerpb.StatusResponse](within(t, soon), fresh, "a-00000001", &peerpb.StatusRequest{}); err != nil {
		t.Fatal(err)
	}
	joined.Store(true)
	fresh.Saw("a-00000001", transport.Progress{Term: 4, Index: 11252})
	fresh.CloseConnections("a-00000001")
	if _, err := call[peerpb.StatusResponse](within(t, soon), fresh, "a-00000001", &peerpb.StatusRequest{}); err != nil {
		t.Error(err)
	}
}

// TestRefusedFor: the peer with old data is refused. The one that refuses it, is not.
func TestRefusedFor(t *testing.T) {
	known := newAddresses()
	first := known.open(t, "a-00000001", &handler{})
	other := known.open(t, "b-00000002", &handler{})
	if _, err := call[peerpb.StatusResponse](within(t, soon), other, "a-00000001", &peerpb.StatusRequest{}); err != nil {
		t.Fatal(err)
	}
	other.Saw("a-00000001", transport.Progress{Term: 4, Index: 100})
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	other.CloseConnections("a-00000001")
	old := known.open(t, "a-00000001", &handler{}, atEpoch(2), beganAt(transport.Progress{Term: 4, Index: 99}))
	_, byOther := call[peerpb.StatusResponse](within(t, soon), old, "b-00000002", &peerpb.StatusRequest{})
	_, byOld := call[peerpb.StatusResponse](within(t, soon), other, "a-00000001", &peerpb.StatusRequest{})
	if !transport.RefusedFor(byOther, transport.ErrOldCopy) {
		t.Errorf("the peer with old data gets %v", byOther)
	}
	if !errors.Is(byOld, transport.ErrOldCopy) || transport.RefusedFor(byOld, transport.ErrOldCopy) {
		t.Errorf("the other one gets %v", byOld)
	}
}

// restartAt makes a Hello that of the peer's next start, whose data reach as far as began.
func restartAt(began transport.Progress) func(*peerpb.Hello) {
	return func(h *peerpb.Hello) {
		h.Epoch, h.RunId, h.BeganTerm, h.BeganIndex = 2, runID('r'), began.Term, began.Index
	}
}

func TestRestartIsRefusedOnlyBehindWhatWasSeen(t *testing.T) {
	t.Parallel()
	const accepted, refused = peerpb.Refusal_REFUSAL_NONE, peerpb.Refusal_REFUSAL_OLD_COPY
	for began, want := range map[transport.Progress]peerpb.Refusal{
		{Term: 4, Index: 99}:  refused,
		{Term: 3, Index: 200}: refused,
		{Term: 4, Index: 100}: accepted,
		{Term: 5, Index: 50}:  accepted, // A later leader has truncated the log.
		{}:                    accepted, // The peer does not report its progress.
	} {
		n := newAddresses().open(t, nodeA, &handler{})
		firstStart := func(h *peerpb.Hello) { h.BeganTerm, h.BeganIndex = 1, 1 }
		greet(t, n, firstStart)
		n.Saw(nodeB, transport.Progress{Term: 4, Index: 100})
		n.Saw(nodeB, transport.Progress{Term: 4, Index: 10})
		if got := greet(t, n, firstStart).GetRefusal(); got != accepted {
			t.Errorf("another connection of the first start: got %v", got)
		}
		if got := greet(t, n, restartAt(began)).GetRefusal(); got != want {
			t.Errorf("a restart at %+v: got %v, want %v", began, got, want)
		}
	}
}

func TestHandshakeCarriesProgressInBothDirections(t *testing.T) {
	t.Parallel()
	known, progress := newAddresses(), transport.Progress{Term: 4, Index: 100}
	a := known.open(t, nodeA, &handler{})
	greet(t, a, func(*peerpb.Hello) {})
	a.Saw(nodeB, progress)
	b := known.open(t, nodeB, &handler{}, atEpoch(2), beganAt(progress))
	if _, err := forward(within(t, soon), b, nodeA, "x"); err != nil {
		t.Error(err)
	}
	welcome := greet(t, b, func(h *peerpb.Hello) { h.From, h.To = "c-00000003", nodeB })
	if welcome.GetBeganTerm() != progress.Term || welcome.GetBeganIndex() != progress.Index {
		t.Errorf("got %v, want the progress %+v", welcome, progress)
	}
}

// The leader has stored what it sends, but a follower only what it acknowledges.
func TestReplicationShowsWhatAPeerHasStored(t *testing.T) {
	t.Parallel()
	for _, acknowledged := range []bool{false, true} {
		g := guard(t, func(*transport.Config) {})
		go g.answers(&raft.AppendEntriesResponse{Success: acknowledged})
		request := &raft.AppendEntriesRequest{Term: 4, PrevLogEntry: 99, Entries: []*raft.Log{{Index: 100, Term: 4}}}
		if err := g.a.Transport().AppendEntries(nodeB, nodeB, request, &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
		behind := restartAt(transport.Progress{Term: 4, Index: 99})
		leader := greet(t, g.b, func(h *peerpb.Hello) { behind(h); h.From, h.To = nodeA, nodeB }).GetRefusal()
		if err := g.b.Disconnect(); err != nil {
			t.Fatal(err)
		}
		follower := greet(t, g.a, behind).GetRefusal()
		const refused = peerpb.Refusal_REFUSAL_OLD_COPY
		if leader != refused || (follower == refused) != acknowledged {
			t.Errorf("acknowledged %v: the leader gets %v, and the follower %v", acknowledged, leader, follower)
		}
	}
}
