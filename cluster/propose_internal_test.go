package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// When a peer has restarted, its nsqds come back to it at once. Thousands without names fit
// into a few entries, and reads must not wait until all names of dozens of large ones are applied.
func TestSessionsAreSpreadOverEntries(t *testing.T) {
	const sessions, channels = 64, maxSessionWeight * namesPerCommand
	state, err := fsm.New(fsm.Config{Dir: t.TempDir(), ClusterID: func() string { return "test" }, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer state.Close()
	nsqd := func(size string, i int) registry.ProducerInfo {
		return registry.ProducerInfo{BroadcastAddress: fmt.Sprint(size, i), TCPPort: 4150, HTTPPort: 4151, Hostname: "h", RemoteAddress: "10.0.0.1:1", Version: "1.3.0"}
	}
	var commands []registry.Command
	for i := range channels {
		commands = append(commands, registry.CreateChannel{Topic: "t", Channel: fmt.Sprint("c", i)})
	}
	for i := range sessions {
		id, p := registry.SessionID{Node: "a-00000001", Epoch: 1, Seq: uint64(i + 1)}, nsqd("large", i)
		commands = append(commands, registry.OpenSession{Session: id, Producer: p}, registry.Register{Session: id, Producer: p.ID(), Topic: "t"})
	}
	data, err := fsm.EncodeBatch(fsm.Batch{Origin: "a-00000001", Epoch: 1, Number: 1, Commands: commands})
	if err != nil {
		t.Fatal(err)
	}
	if answer, ok := state.ApplyBatch([]*raft.Log{{Index: 1, Term: 1, Type: raft.LogCommand, Data: data}})[0].(fsm.BatchResult); !ok || len(answer.Results) != len(commands) {
		t.Fatalf("%+v", answer)
	}
	for size, most := range map[string]int{"large": sessions / 8, "small": 1} {
		p := &proposer{leader: newLeaderWatch(), fsm: state, queue: make(chan *proposal, sessions)}
		p.leader.set("a-00000001")
		for i := range sessions {
			p.queue <- &proposal{commands: []registry.Command{registry.OpenSession{Producer: nsqd(size, i)}}}
		}
		entries := 0
		for ; len(p.queue) > 0; entries++ {
			p.collect(t.Context())
		}
		if entries != most {
			t.Errorf("%d %s sessions begin in %d entries, want %d", sessions, size, entries, most)
		}
	}
}

func newProposal(ctx context.Context, topics ...string) *proposal {
	p := &proposal{ctx: ctx, done: make(chan struct{})}
	for _, topic := range topics {
		p.commands = append(p.commands, registry.CreateTopic{Topic: topic})
	}
	return p
}

// startBatch commits the proposals as one batch in the background.
func (n *idleNode) startBatch(proposals ...*proposal) {
	n.start(func(ctx context.Context) { n.commit(ctx, proposals, &fsm.Batch{Origin: n.ID(), Epoch: 1, Number: 1}) })
}

func receiveBatch(t *testing.T, requests <-chan *peerpb.ForwardRequest) fsm.Batch {
	t.Helper()
	batch, err := fsm.DecodeBatch(testutil.Receive(t, requests, "a batch").Batch)
	must(t, err)
	return batch
}

func TestBatchThatMayBeInALogIsResentUnchanged(t *testing.T) {
	t.Parallel()
	for name, interrupt := range map[string]func(*idleNode, chan<- proto.Message){
		"no result": func(_ *idleNode, responses chan<- proto.Message) {
			responses <- &peerpb.ForwardResponse{Code: peerpb.Code_CODE_UNAVAILABLE}
		},
		"lost connection": func(n *idleNode, _ chan<- proto.Message) { n.net.CloseConnections(peerB) },
		"new term":        func(n *idleNode, _ chan<- proto.Message) { n.followLeader(peerB, 3) },
	} {
		runInBubble(t, name, func(t *testing.T) {
			n := newIdleFollower(t)
			requests, responses := intercept[*peerpb.ForwardRequest](n.stubs[peerB])
			ctx, giveUp := context.WithCancel(t.Context())
			n.startBatch(newProposal(ctx, "abandoned"), newProposal(t.Context(), "wanted"))
			first := testutil.Receive(t, requests, "the batch")
			retries, refusals := intercept[*peerpb.ForwardRequest](n.stubs[peerB])
			giveUp()
			interrupt(n, responses)
			for range 2 { // The refusal of a retry says nothing about the first attempt.
				if retry := testutil.Receive(t, retries, "a retry"); !bytes.Equal(retry.Batch, first.Batch) {
					t.Fatalf("the batch has changed from %q to %q", first.Batch, retry.Batch)
				}
				refusals <- &peerpb.ForwardResponse{Code: peerpb.Code_CODE_NOT_LEADER}
			}
		})
	}
}

func TestBatchThatIsInNoLogDropsAbandonedCommands(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleFollower(t)
		requests, responses := intercept[*peerpb.ForwardRequest](n.stubs[peerB])
		ctx, giveUp := context.WithCancel(t.Context())
		wanted := newProposal(t.Context(), "wanted")
		n.startBatch(newProposal(ctx, "abandoned"), wanted)
		receiveBatch(t, requests)
		giveUp()
		responses <- &peerpb.ForwardResponse{Code: peerpb.Code_CODE_NOT_LEADER}
		if retry := receiveBatch(t, requests); !slices.Equal(retry.Commands, wanted.commands) {
			t.Errorf("the retry has %v, want %v", retry.Commands, wanted.commands)
		}
	})
}

func TestBatchesCarryTheOriginTheEpochAndRisingNumbers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleFollower(t)
		n.epoch = 7
		requests, responses := intercept[*peerpb.ForwardRequest](n.stubs[peerB])
		n.start(n.proposer.run)
		for _, number := range []uint64{1, 2} {
			write := inBackground(t, func() error { _, _, err := n.Propose(t.Context(), registry.Noop{}); return err })
			if b := receiveBatch(t, requests); b.Origin != n.ID() || b.Epoch != 7 || b.Number != number {
				t.Errorf("batch %d of epoch 7 is %+v", number, b)
			}
			responses <- &peerpb.ForwardResponse{Code: peerpb.Code_CODE_OK, Results: []byte{1}}
			must(t, write())
		}
	})
}

func TestEachProposalGetsItsOwnResults(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleFollower(t)
		n.stubs[peerB].respondWith(&peerpb.ForwardResponse{
			Code: peerpb.Code_CODE_OK, Index: 9, Results: []byte{1, 2, 3},
		})
		first, second := newProposal(t.Context(), "a", "b"), newProposal(t.Context(), "c")
		n.startBatch(first, second)
		for p, want := range map[*proposal][]registry.Result{first: {1, 2}, second: {3}} {
			testutil.Receive(t, p.done, "the results")
			if p.err != nil || p.index != 9 || !slices.Equal(p.results, want) {
				t.Errorf("%v got %v at %d and %v, want %v at 9", p.commands, p.results, p.index, p.err, want)
			}
		}
	})
}

func TestResultOfAnotherProcessStopsThePeer(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleFollower(t)
		for _, resp := range []*peerpb.ForwardResponse{{Stale: true, Results: []byte{1}}, {Results: []byte{1, 1}}, {}} {
			resp.Code = peerpb.Code_CODE_OK
			n.stubs[peerB].respondWith(resp)
			p := newProposal(t.Context(), "orders")
			n.startBatch(p)
			testutil.Receive(t, p.done, "the result")
			if fatal := n.fatalError(); fatal == nil || !errors.Is(p.err, ErrStopped) {
				t.Errorf("after {%v}, the caller got %v and OnFatal got %v", resp, p.err, fatal)
			}
		}
	})
}

func TestPeerDoesNotServeWhileItsBatchIsOverdue(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleFollower(t)
		n.timeouts.commit = newTimeouts(1).commit
		requests, responses := intercept[*peerpb.ForwardRequest](n.stubs[peerB])
		n.startBatch(newProposal(t.Context(), "orders"))
		receiveBatch(t, requests)
		time.Sleep(2990 * time.Millisecond)
		must(t, n.Serving())
		time.Sleep(20 * time.Millisecond)
		if err := n.Serving(); !errors.Is(err, errCommitTimeout) {
			t.Errorf("after 3 s, Serving() = %v", err)
		}
		responses <- &peerpb.ForwardResponse{Code: peerpb.Code_CODE_OK, Results: []byte{1}}
		testutil.Eventually(t, n.Serving)
	})
}

// In a batch, such a proposal would fail the others too.
func TestUnacceptableProposalIsNotQueued(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 1, 0)
		n.start(n.index.run)
		for name, commands := range map[string][]registry.Command{
			"too many commands": slices.Repeat([]registry.Command{registry.Noop{}}, MaxProposalCommands+1),
			"an invalid name":   {registry.Noop{}, registry.CreateTopic{Topic: "not valid"}},
		} {
			if _, _, err := n.Propose(testContext(t), commands...); err == nil || errors.Is(err, ErrNoQuorum) {
				t.Errorf("with %s, Propose() = %v", name, err)
			}
		}
	})
}

// NOT_LEADER would let the origin change a batch that the next leader may still commit.
func TestAppendedBatchWithoutAResultHasAnUnknownOutcome(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 3, 0)
		n.replicating.pause(t)
		req, last := &peerpb.ForwardRequest{Batch: encodeCommand(t, n.ID(), 1, registry.Noop{})}, n.raft.LastIndex()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		canceled := inBackground(t, func() peerpb.Code { return n.appendBatch(ctx, req).Code })
		deposed := inBackground(t, func() peerpb.Code { return n.appendBatch(t.Context(), req).Code })
		idempotent := inBackground(t, func() error { return n.appendIdempotent(t.Context(), registry.Noop{}) })
		waitUntil(t, "the batches are in the log", func() bool { return n.raft.LastIndex() == last+3 })

		cancel()
		if code := canceled(); code != peerpb.Code_CODE_UNAVAILABLE {
			t.Errorf("a canceled request got %v", code)
		}
		n.followLeader(peerB, 3)
		if code := deposed(); code != peerpb.Code_CODE_UNAVAILABLE {
			t.Errorf("a deposed leader responded with %v", code)
		}
		if idempotent() == nil {
			t.Error("a deposed leader takes its own command for committed")
		}
	})
}

func TestLeaderRepeatsTheResultOfADuplicateAndFlagsAnOlderBatch(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 3, 0)
		forward := func(number uint64) *peerpb.ForwardResponse {
			data := encodeCommand(t, peerB, number, registry.CreateTopic{Topic: "orders"})
			resp := &peerpb.ForwardResponse{}
			must(t, n.stubs[peerB].call(&peerpb.ForwardRequest{Batch: data}, resp))
			return resp
		}
		if first, second := forward(2), forward(2); first.Index == 0 || !proto.Equal(first, second) {
			t.Errorf("the responses are {%v} and {%v}", first, second)
		}
		if older := forward(1); !older.Stale {
			t.Errorf("an older batch got {%v}", older)
		}
	})
}
