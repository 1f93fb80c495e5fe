package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster/membership"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// listenAs passes each connection to a port of the host to handle.
func listenAs(t *testing.T, host *memnet.Host, handle func(net.Conn)) (address string) {
	t.Helper()
	l, err := host.Listen(t.Context(), net.ListenConfig{}, host.Addr(0))
	must(t, err)
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			handle(c)
		}
	}()
	t.Cleanup(host.CloseSockets)
	return l.Addr().String()
}

// refuseWith ends a handshake as package transport does.
func refuseWith(t *testing.T, refusal peerpb.Refusal) func(net.Conn) {
	return func(c net.Conn) {
		defer c.Close()
		header := make([]byte, 6)
		if _, err := io.ReadFull(c, header); err != nil {
			return
		}
		if _, err := io.CopyN(io.Discard, c, int64(binary.BigEndian.Uint16(header[4:]))); err != nil {
			return
		}
		body, err := proto.Marshal(&peerpb.Welcome{Refusal: refusal, NodeId: "b-00000001"})
		if err != nil {
			t.Error(err)
		}
		_, _ = c.Write(append(binary.BigEndian.AppendUint16(header[:4], uint16(len(body))), body...))
	}
}

// A newcomer takes the place of a dead id of its name, and of no other.
func TestPeerIsReplacedOnlyIfNoProcessHasItsID(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, nw *memnet.Network) {
		const self registry.NodeID = "a-00000001"
		host := nw.Host("b")
		closed := host.Addr(4162)
		type test struct {
			id      registry.NodeID
			address string
			gone    bool
		}
		tests := map[string]test{
			"nobody listens":                      {"b-00000001", closed, true},
			"no address":                          {"b-00000001", "", true},
			"frozen":                              {"b-00000001", listenAs(t, host, func(net.Conn) {}), false},
			"this peer, which cannot dial itself": {self, closed, false},
		}
		for number, name := range peerpb.Refusal_name {
			if refusal := peerpb.Refusal(number); refusal != peerpb.Refusal_REFUSAL_NONE {
				tests[name] = test{
					"b-00000001", listenAs(t, host, refuseWith(t, refusal)),
					refusal == peerpb.Refusal_REFUSAL_WRONG_PEER,
				}
			}
		}
		for name, test := range tests {
			network := transport.New(transport.Config{
				Node: self, Epoch: 1, ClusterID: func() string { return "one" },
				Stack: nw.Host("a"), Address: ":0", Handler: handler{},
				Resolve: func(registry.NodeID) (string, bool) { return test.address, test.address != "" },
				Logger:  slog.New(slog.DiscardHandler),
			})
			if err := network.Open(); err != nil {
				t.Fatal(err)
			}
			c := &configurer{
				self: &identity{id: self}, net: network,
				findInGossip: func(registry.NodeID) (membership.Member, bool) { return membership.Member{}, false },
			}
			neverSeen := func(context.Context, registry.NodeID) bool { return false }
			if err := c.checkGone(t.Context(), test.id, neverSeen); (err == nil) != test.gone {
				t.Errorf("%s: checkGone() = %v, want gone: %v", name, err, test.gone)
			}
			must(t, network.Close())
		}
	})
}

// What other peers tell of their contacts keeps a peer in its place that only the leader cannot reach.
func TestContactAgeReadsAnotherPeersStatus(t *testing.T) {
	for release, status := range map[string]*peerpb.StatusResponse{
		"this release": {
			Contacts: []*peerpb.Contact{{NodeId: "a-00000001"}, {NodeId: "b-00000002", AgeMs: 1500}},
			About:    []byte(`{"contacts":[{"id":"b-00000002","age_ms":9},{"id":"c-00000003","age_ms":9}]}`),
		},
		"0.6.0": {About: []byte(`{"contacts":[{"id":"a-00000001","age_ms":0},{"id":"b-00000002","age_ms":1500}]}`)},
	} {
		if age, heard := contactAge(status, "b-00000002"); !heard || age != 1500*time.Millisecond {
			t.Errorf("%s: %s, %v", release, age, heard)
		}
		if _, heard := contactAge(status, "c-00000003"); heard {
			t.Errorf("%s: it has heard a stranger", release)
		}
	}
	if _, heard := contactAge(&peerpb.StatusResponse{}, "a-00000001"); heard {
		t.Error("a peer that starts has heard somebody")
	}
}

func (s *stubPeer) requestJoin(format uint32) *peerpb.JoinResponse {
	s.node.t.Helper()
	resp := &peerpb.JoinResponse{}
	must(s.node.t, s.call(&peerpb.JoinRequest{NodeId: string(s.id), PeerAddress: s.Addr(), Format: format}, resp))
	return resp
}

func TestNewPeerJoinsAsANonVoterIfItSupportsTheFormat(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 3, 0)
		n.start(n.proposer.run)
		resp := n.stubs[peerD].requestJoin(fsm.NewestFormat - 1)
		if resp.Code != peerpb.Code_CODE_REFUSED || resp.Format != fsm.NewestFormat || resp.ClusterId != "" ||
			n.raft.isMember(peerD) {
			t.Errorf("an older peer got {%v}, and the members are %v", resp, n.raft.members())
		}
		resp = n.stubs[peerD].requestJoin(fsm.NewestFormat)
		if resp.ClusterId != testClusterID || !n.raft.isMember(peerD) || len(n.raft.voters()) != 3 {
			t.Errorf("the peer got {%v}, and %v of %v vote", resp, n.raft.voters(), n.raft.members())
		}
	})
}

func TestPeerLearnsTheClusterIDOnlyOnceItsMembershipIsCommitted(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 3, 0)
		n.start(n.proposer.run)
		resume := n.replicating.pause(t)
		added := inBackground(t, func() error { return n.configurer.add(t.Context(), peerD, "", fsm.NewestFormat) })
		waitUntil(t, "the change is in the log", func() bool { return n.raft.isMember(peerD) })
		resp := n.stubs[peerD].requestJoin(fsm.NewestFormat)
		if resp.Code == peerpb.Code_CODE_OK || resp.ClusterId != "" {
			t.Errorf("before the commit, the peer got {%v}", resp)
		}
		resume()
		must(t, added())
		if resp := n.stubs[peerD].requestJoin(fsm.NewestFormat); resp.ClusterId != testClusterID {
			t.Errorf("after the commit, the peer got {%v}", resp)
		}
	})
}

func TestOnlyAnEstablishedLeaderMakesOneChangeAtATime(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		follower := newIdleFollower(t)
		follower.applyAt(2, registry.Noop{})
		if _, err := follower.configurer.lock(testContext(t)); !errors.Is(err, raft.ErrNotLeader) {
			t.Errorf("on a follower, lock() = %v", err)
		}

		n := newIdleNode(t, 3, 0)
		n.elect()
		if _, err := n.configurer.lock(shortContext(t)); err == nil {
			t.Fatal("a change began before an entry of the term was applied")
		}
		must(t, n.appendIdempotent(testContext(t), registry.Noop{}))
		unlock, err := n.configurer.lock(testContext(t))
		must(t, err)
		defer unlock()
		if _, err := n.configurer.lock(shortContext(t)); err == nil {
			t.Error("a change began during another one")
		}
	})
}

// A change that has timed out may still be committed, after the next one has checked its conditions.
func TestChangeThatIsBasedOnAnOutdatedConfigurationFails(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 3, 1)
		noop := encodeCommand(t, peerC, 1, registry.Noop{})
		must(t, n.raft.Apply(noop, 0).Error()) // The removal of peerC then needs no other entry.
		last := n.commitWithoutApplying() + 1
		waitUntil(t, "the state machine stalls", func() bool { return inFlight(n.fsm.Transactions()) > 0 })
		n.raft.DemoteVoter(raft.ServerID(peerB), 0, 0)
		waitUntil(t, "the change is committed", func() bool { return n.raft.CommitIndex() == last })

		ctx, errs := testContext(t), map[string]error{}
		errs["addition"] = n.configurer.add(ctx, peerE, "", fsm.NewestFormat)
		_, errs["promotion"] = n.configurer.promote(ctx, raft.ServerID(peerD), raft.ServerAddress(peerD))
		_, errs["removal"] = n.configurer.removeLocked(ctx, peerC)
		for change, err := range errs {
			if err == nil || n.raft.LastIndex() != last {
				t.Errorf("the %s returned %v, and the log has grown by %d", change, err, n.raft.LastIndex()-last)
			}
		}
	})
}

func TestRemovedPeerIsRefusedAndNotPromoted(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 3, 1)
		n.start(n.proposer.run)
		status := func() error {
			return n.stubs[peerD].call(&peerpb.StatusRequest{Brief: true}, &peerpb.StatusResponse{})
		}
		must(t, status())
		_, err := n.RemovePeer(testContext(t), peerD.Name(), RemoveHow{}) // It has never proposed anything.
		must(t, err)
		if status() == nil {
			t.Fatal("the removed peer can still send requests")
		}
		waitUntil(t, "the peer learns of its removal", func() bool {
			return transport.RefusedFor(status(), transport.ErrRemovalCommitted)
		})
		_, err = n.configurer.promote(testContext(t), raft.ServerID(peerD), raft.ServerAddress(peerD))
		if !errors.Is(err, ErrUnknownPeer) || n.raft.isMember(peerD) {
			t.Errorf("promote() = %v, and the members are %v", err, n.raft.members())
		}
	})
}

func TestPromotionThatWaitsForARemovalDoesNotUndoIt(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 3, 1)
		unlock, err := n.configurer.lock(testContext(t))
		must(t, err)
		remove := sync.OnceFunc(func() {
			defer unlock()
			_, err := n.configurer.removeLocked(testContext(t), peerD)
			must(t, err)
		})
		ctx := observedContext{testContext(t), remove}
		_, err = n.configurer.promote(ctx, raft.ServerID(peerD), raft.ServerAddress(peerD))
		if !errors.Is(err, ErrUnknownPeer) || n.raft.isMember(peerD) {
			t.Errorf("promote() = %v, and the members are %v", err, n.raft.members())
		}
	})
}

func TestRemovalCountsOnlyTheRemainingVotersThatServe(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 3, 2)
		n.start(n.proposer.run)
		for name, test := range map[string]struct {
			remove   registry.NodeID
			statuses peerStatuses
			want     peerpb.Code
		}{
			"non-voters are down":    {peerC, peerStatuses{peerB: {}}, peerpb.Code_CODE_OK},
			"only non-voters are up": {peerC, peerStatuses{peerD: {}, peerE: {}}, peerpb.Code_CODE_WOULD_LOSE_QUORUM},
			"only the target is up":  {peerC, peerStatuses{peerC: {}}, peerpb.Code_CODE_WOULD_LOSE_QUORUM},
			"a voter cannot serve": {
				peerC, peerStatuses{peerB: {Unavailable: true}}, peerpb.Code_CODE_WOULD_LOSE_QUORUM,
			},
			"not a member": {"f-00000006", peerStatuses{peerB: {}}, peerpb.Code_CODE_UNKNOWN_PEER},
		} {
			n.setStatuses(test.statuses)
			req := &peerpb.RemoveRequest{NodeId: string(test.remove), DryRun: test.want == peerpb.Code_CODE_OK}
			resp := n.configurer.handleRemove(testContext(t), req)
			if resp.Code != test.want || !n.raft.isMember(peerC) {
				t.Errorf("%s: got {%v} and the members %v, want %v", name, resp, n.raft.members(), test.want)
			}
		}
	})
}

func TestUncommittedRemovalIsNotAcknowledged(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 3, 0)
		n.replicating.pause(t)
		req := &peerpb.RemoveRequest{NodeId: string(peerC), Force: true}
		if resp := n.configurer.handleRemove(shortContext(t), req); resp.Code == peerpb.Code_CODE_OK {
			t.Errorf("got {%v}", resp)
		}
	})
}

func TestRemovalIsRetriedUntilItsOutcomeIsKnown(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleFollower(t)
		requests, responses := intercept[*peerpb.RemoveRequest](n.stubs[peerB])
		removed := inBackground(t, func() error { _, err := n.RemovePeer(t.Context(), "c", RemoveHow{}); return err })
		codes := []peerpb.Code{peerpb.Code_CODE_OK, peerpb.Code_CODE_UNAVAILABLE, peerpb.Code_CODE_UNKNOWN_PEER}
		for i, code := range codes {
			if req := testutil.Receive(t, requests, "a request"); req.Force || req.DryRun != (i == 0) {
				t.Errorf("request %d is {%v}", i, req)
			}
			responses <- &peerpb.RemoveResponse{Code: code}
		}
		must(t, removed())
	})
}

func TestAmbiguousNameRemovesNoPeer(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 3, 0)
		must(t, n.raft.AddNonvoter("b-00000009", "b-00000009", 0, 0).Error())
		if _, err := n.RemovePeer(testContext(t), "b", RemoveHow{}); !errors.Is(err, ErrAmbiguousName) {
			t.Errorf("RemovePeer() = %v", err)
		}
	})
}

func TestNewPeerDoesNotReplaceAMemberThatMayBeRunning(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 3, 0)
		wantRefusal := func(newPeer registry.NodeID, when string) {
			t.Helper()
			if err := n.configurer.add(testContext(t), newPeer, "", fsm.NewestFormat); !errors.Is(err, errSameName) {
				t.Fatalf("%s, add() = %v, and the members are %v", when, err, n.raft.members())
			}
		}
		wantRefusal("b-00000009", "while the member responds")
		n.stubs[peerB].respondWith(nil)
		wantRefusal("b-00000009", "while the member accepts connections")

		must(t, n.raft.AddNonvoter("f-00000006", "f-00000006", 0, 0).Error()) // It has no address.
		n.configurer.findInGossip = func(registry.NodeID) (membership.Member, bool) { return membership.Member{}, true }
		wantRefusal("f-00000009", "while gossip sees the member")
	})
}

func TestUnreachableMemberIsKeptWhileAnyPeerMayHaveSeenIt(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const unreachable = "f-00000006"
		n := newIdleLeader(t, 3, 0)
		short, long := n.cfg.InactiveTimeout/2, n.cfg.InactiveTimeout*2
		for _, test := range []struct {
			ledFor, contactAge time.Duration
			gone               bool
		}{{short, long, false}, {long, short, false}, {long, long, true}} {
			n.current().since = time.Now().Add(-test.ledFor)
			contact := &peerpb.Contact{NodeId: unreachable, AgeMs: uint64(test.contactAge.Milliseconds())}
			n.stubs[peerB].handle(func(req proto.Message) proto.Message {
				if req.(*peerpb.StatusRequest).Brief {
					return &peerpb.StatusResponse{}
				}
				return &peerpb.StatusResponse{Contacts: []*peerpb.Contact{contact}}
			})
			err := n.configurer.checkGone(testContext(t), unreachable, n.configurer.recentlySeen)
			if (err == nil) != test.gone {
				t.Errorf("after leading for %v, with a contact %v ago: %v", test.ledFor, test.contactAge, err)
			}
		}
	})
}

func TestOnlyTheSameDNSNameShowsThatAPeerWasReplaced(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		member, newPeer string
		want            bool
	}{
		{"b.test:4162", "b.test:4162", true},
		{"b.test:4162", "c.test:4162", false},
		{"127.0.0.1:4162", "127.0.0.1:4162", false},
	} {
		c := &configurer{addressOf: func(registry.NodeID) (string, bool) { return test.member, true }}
		if got := c.advertisesName(peerB, test.newPeer); got != test.want {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}

func TestSuccessorIsTheServingVoterWithTheLongestLog(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 4, 1)
		n.setStatuses(peerStatuses{
			peerB: {LastLogIndex: 1}, peerC: {LastLogIndex: 2},
			peerD: {LastLogIndex: 3, Unavailable: true}, peerE: {LastLogIndex: 4},
		})
		for requested, want := range map[registry.NodeID]registry.NodeID{
			"": peerC, peerB: peerB, peerD: "", peerE: "",
		} {
			if got, code := n.configurer.successor(testContext(t), requested); got != want {
				t.Errorf("successor(%q) = %q, %v, want %q", requested, got, code, want)
			}
		}
	})
}

func TestFailedTransferIsNotAcknowledged(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 3, 0) // The stubs refuse to start an election.
		resp := n.configurer.handleTransfer(testContext(t), &peerpb.TransferRequest{})
		if resp.Code != peerpb.Code_CODE_UNAVAILABLE {
			t.Errorf("the leader responded with {%v}", resp)
		}
		n.followLeader(peerB, 3)
		resp = n.configurer.handleTransfer(testContext(t), &peerpb.TransferRequest{To: string(n.ID())})
		if resp.Code != peerpb.Code_CODE_NOT_LEADER {
			t.Errorf("a follower responded with {%v}", resp)
		}
	})
}

// handleJoin checks the format before it waits for the lock under which the format is raised.
func TestPeerIsNotAddedIfTheFormatHasRisenSinceItsRequest(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 1, 0)
		const before = fsm.NewestFormat - 1
		if err := n.configurer.add(testContext(t), peerD, "", before); err == nil || n.raft.isMember(peerD) {
			t.Errorf("a peer that supports only format %d has joined: %v", before, err)
		}
	})
}
