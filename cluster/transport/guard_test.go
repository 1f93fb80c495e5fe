package transport_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// guarded is a peer b whose raft is the test, and a peer a that sends to it.
type guarded struct {
	a, b    *transport.Network
	reached chan raft.RPC // what raft would get
}

func guard(t *testing.T, change func(*transport.Config)) *guarded {
	t.Helper()
	return newAddresses().guard(t, change)
}

func (a *addresses) guard(t *testing.T, change func(*transport.Config)) *guarded {
	t.Helper()
	g := &guarded{reached: make(chan raft.RPC, 10)}
	g.b = a.open(t, "b-00000002", &handler{}, change)
	g.a = a.open(t, "a-00000001", &handler{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case rpc := <-g.b.Transport().Consumer():
				g.reached <- rpc
			case <-t.Context().Done():
				return
			}
		}
	}()
	t.Cleanup(func() { <-done })
	return g
}

// answers makes raft say yes to whatever reaches it.
func (g *guarded) answers(response any) {
	rpc := <-g.reached
	rpc.Respond(response, nil)
}

func (g *guarded) install(index uint64, size int64, data io.Reader) (*raft.InstallSnapshotResponse, error) {
	resp := &raft.InstallSnapshotResponse{}
	err := g.a.Transport().InstallSnapshot("b-00000002", "b-00000002", &raft.InstallSnapshotRequest{
		SnapshotVersion: 1, Configuration: raft.EncodeConfiguration(members("a-00000001")),
		LastLogIndex: index, Size: size, Term: 5,
	}, resp, data)
	return resp, err
}

// TestLateSnapshot: raft would fall back to it.
func TestLateSnapshot(t *testing.T) {
	g := guard(t, func(c *transport.Config) {
		c.Term = func() uint64 { return 7 }
		c.Applied = func() uint64 { return 100 }
	})
	const size = 1 << 20
	content := strings.Repeat("x", size)
	resp, err := g.install(99, size, strings.NewReader(content))
	if err != nil || !resp.Success || resp.Term != 7 {
		t.Fatalf("got %v, %v", resp, err)
	}
	if len(g.reached) != 0 {
		t.Fatal("raft was given a snapshot that the state is past")
	}
	go g.answers(&raft.InstallSnapshotResponse{Success: true, Term: 5})
	if resp, err := g.install(100, 0, strings.NewReader("")); err != nil || resp.Term != 5 {
		t.Fatalf("one that is not late: %v, %v", resp, err)
	}
}

// TestInstalling: raft is known to be busy until it has answered.
func TestInstalling(t *testing.T) {
	g := guard(t, func(*transport.Config) {})
	installed := make(chan error, 1)
	go func() {
		_, err := g.install(60, 0, strings.NewReader(""))
		installed <- err
	}()
	rpc := <-g.reached
	if !g.b.Installing() {
		t.Error("raft has a snapshot, and is said to have none")
	}
	rpc.Respond(&raft.InstallSnapshotResponse{Success: true}, nil)
	if err := <-installed; err != nil {
		t.Error(err)
	}
	testutil.Eventually(t, func() error {
		if g.b.Installing() {
			return errors.New("raft has answered, and is said to be busy")
		}
		return nil
	})
}

// TestSilence: a peer that is stuck neither leads nor stands for election.
func TestSilence(t *testing.T) {
	g := guard(t, func(*transport.Config) {})
	const b = "b-00000002"
	for name, request := range map[string]struct {
		send   func() error
		answer any
	}{
		"heartbeat": {func() error {
			return g.a.Transport().AppendEntries(b, b, &raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{})
		}, &raft.AppendEntriesResponse{}},
		"vote": {func() error {
			return g.a.Transport().RequestVote(b, b, &raft.RequestVoteRequest{}, &raft.RequestVoteResponse{})
		}, &raft.RequestVoteResponse{}},
		"pre-vote": {func() error {
			return g.a.Transport().(raft.WithPreVote).RequestPreVote(b, b, &raft.RequestPreVoteRequest{}, &raft.RequestPreVoteResponse{})
		}, &raft.RequestPreVoteResponse{}},
	} {
		g.a.Silence(true)
		if err := request.send(); !errors.Is(err, transport.ErrUnreachable) {
			t.Errorf("%s of a silent peer: %v", name, err)
		}
		g.a.Silence(false)
		go g.answers(request.answer)
		if err := request.send(); err != nil {
			t.Errorf("%s after that: %v", name, err)
		}
	}
}

// TestSnapshotOvertakenOnItsWay: entries were committed between the check and
// the moment that raft reads.
func TestSnapshotOvertakenOnItsWay(t *testing.T) {
	var applied atomic.Uint64
	g := guard(t, func(c *transport.Config) { c.Applied = applied.Load })
	installed := make(chan error, 1)
	go func() {
		_, err := g.install(60, 4, strings.NewReader("1234"))
		installed <- err
	}()
	rpc := <-g.reached
	applied.Store(61)
	if read, err := io.ReadAll(rpc.Reader); err == nil {
		t.Fatalf("raft could read %q", read)
	}
	if err := <-installed; err == nil {
		t.Fatal("its sender was not told")
	}
}

// TestSnapshotThatStops: neither raft's main loop nor what drains a late one
// waits for ever.
func TestSnapshotThatStops(t *testing.T) {
	t.Parallel()
	const index, raftTimeout = 60, 5 * time.Second
	for name, applied := range map[string]uint64{"installed": 1, "late": 100} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, known *addresses, _ *memnet.Network) {
				g := known.guard(t, func(c *transport.Config) { c.Applied = func() uint64 { return applied } })
				never, end := io.Pipe()
				var sender sync.WaitGroup
				defer sender.Wait()
				defer end.Close()
				sender.Go(func() { _, _ = g.install(index, 1<<20, never) })
				time.Sleep(raftTimeout / 2)
				if open := g.b.Connections(); len(open) != 1 {
					t.Fatalf("%d connections are open before the timeout, want 1", len(open))
				}
				if applied < index {
					rpc := testutil.Receive(t, g.reached, "the snapshot")
					begin := time.Now()
					if _, err := io.ReadAll(rpc.Reader); err == nil {
						t.Error("no error")
					}
					expectElapsed(t, begin, raftTimeout, "the read has failed")
					rpc.Respond(nil, errors.New("short"))
				}
				time.Sleep(raftTimeout)
				if open := g.b.Connections(); len(open) != 0 {
					t.Errorf("%d connections are open after the timeout", len(open))
				}
			})
		})
	}
}

// TestCommittedIsWhatWasCompared: a leader begins with a request without entries. If it is
// sent late, more is committed by then, and the follower may have other entries there.
func TestCommittedIsWhatWasCompared(t *testing.T) {
	t.Parallel()
	known := newAddresses()
	ids := []registry.NodeID{"a-00000001", "b-00000002"}
	follower := known.raft(t, ids[1], members(ids...))
	leader := known.open(t, ids[0], &handler{})
	send := func(r *raft.AppendEntriesRequest) {
		t.Helper()
		r.RPCHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(ids[0]), Addr: []byte(ids[0])}
		resp := &raft.AppendEntriesResponse{}
		if err := leader.Transport().AppendEntries(raft.ServerID(ids[1]), raft.ServerAddress(ids[1]), r, resp); err != nil || !resp.Success {
			t.Fatalf("%+v, %v", resp, err)
		}
	}
	const term = 1 << 10 // above that of any election here
	entry := func(index, term uint64) *raft.Log {
		return &raft.Log{Index: index, Term: term, Data: []byte(fmt.Sprint(index, " of term ", term))}
	}
	send(&raft.AppendEntriesRequest{Term: term, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{entry(2, term), entry(3, term)}, LeaderCommitIndex: 2})
	send(&raft.AppendEntriesRequest{Term: term + 1, PrevLogEntry: 2, PrevLogTerm: term, LeaderCommitIndex: 3})
	if index := follower.CommitIndex(); index != 2 {
		t.Errorf("entries up to %d count as committed, the leader's log was compared up to 2", index)
	}
	send(&raft.AppendEntriesRequest{Term: term + 1, PrevLogEntry: 2, PrevLogTerm: term, Entries: []*raft.Log{entry(3, term+1)}, LeaderCommitIndex: 3})
	if index := follower.CommitIndex(); index != 3 {
		t.Errorf("entries up to %d count as committed, want 3", index)
	}
}

func electionAtOnce(t *testing.T) {
	var leader atomic.Value
	leader.Store(registry.NodeID(""))
	g := guard(t, func(c *transport.Config) {
		c.Leader = func() registry.NodeID { return leader.Load().(registry.NodeID) }
	})
	ask := func(as string) error {
		return g.a.Transport().TimeoutNow("b-00000002", "b-00000002",
			&raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ID: []byte(as), Addr: []byte(as)}}, &raft.TimeoutNowResponse{})
	}
	refused := func(as string) {
		t.Helper()
		if err := ask(as); err == nil || !strings.Contains(err.Error(), "refused") {
			t.Fatalf("got %v", err)
		}
	}
	refused("a-00000001") // there is no leader
	leader.Store(registry.NodeID("c-00000003"))
	refused("a-00000001")
	refused("c-00000003") // what a request says of its sender is not proven
	refused("")
	leader.Store(registry.NodeID("a-00000001"))
	refused("c-00000003")
	if len(g.reached) != 0 {
		t.Fatal("raft was asked for an election")
	}
	go g.answers(&raft.TimeoutNowResponse{})
	if err := ask("a-00000001"); err != nil {
		t.Fatal(err)
	}
}

func damagedEntry(t *testing.T) {
	g := guard(t, func(c *transport.Config) {
		c.CheckEntry = func(l *raft.Log) error {
			if string(l.Data) == "damaged" {
				return errors.New("wrong checksum")
			}
			return nil
		}
	})
	appendEntries := func(data ...string) error {
		r := &raft.AppendEntriesRequest{}
		for i, d := range data {
			r.Entries = append(r.Entries, &raft.Log{Index: uint64(i), Data: []byte(d)})
		}
		return g.a.Transport().AppendEntries("b-00000002", "b-00000002", r, &raft.AppendEntriesResponse{})
	}
	if err := appendEntries("whole", "damaged"); err == nil || !strings.Contains(err.Error(), "wrong checksum") {
		t.Fatalf("got %v", err)
	}
	if len(g.reached) != 0 {
		t.Fatal("raft was given a damaged entry")
	}
	go g.answers(&raft.AppendEntriesResponse{Success: true})
	if err := appendEntries("whole", "whole"); err != nil {
		t.Fatal(err)
	}
}

// TestDisconnectBeforeShutdown: a follower that accepts and never answers holds
// raft's requests for as long as their deadline.
func TestDisconnectBeforeShutdown(t *testing.T) {
	t.Parallel()
	known := newAddresses()
	addr, shaken := shakesHands(t, known)
	known.set("b-00000002", addr)
	ids := []registry.NodeID{"a-00000001", "b-00000002", "c-00000003"}
	patient := func(c *transport.Config) { c.RaftTimeout = soon }
	peers := []*raftPeer{known.raft(t, ids[0], members(ids...), patient), known.raft(t, ids[2], members(ids...), patient)}
	t.Cleanup(func() { // else the other one's Shutdown would wait, too
		for _, p := range peers {
			_ = p.network.Disconnect()
		}
	})
	var leader *raftPeer
	testutil.Eventually(t, func() error {
		leader = leaderOf(t, peers)
		return leader.Apply([]byte("x"), time.Second).Error()
	})
	<-shaken
	begin := time.Now()
	for range 2 {
		if err := leader.network.Disconnect(); err != nil {
			t.Fatal(err)
		}
	}
	if err := leader.Shutdown().Error(); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(begin); took > soon/2 {
		t.Fatalf("took %v", took)
	}
	if open := leader.network.Connections(); len(open) != 0 {
		t.Fatalf("%d connections are open", len(open))
	}
	if _, err := forward(within(t, soon), leader.network, "c-00000003", "x"); !errors.Is(err, transport.ErrUnreachable) {
		t.Fatalf("a call: %v", err)
	}
	if err := leader.network.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestRefusedRequestDoesNotReachRaft(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change func(*raft.InstallSnapshotRequest)
		admit  error
	}{
		"term far ahead":  {change: func(r *raft.InstallSnapshotRequest) { r.Term = transport.MaxTermAhead + 2 }},
		"another address": {change: func(r *raft.InstallSnapshotRequest) { r.Addr = []byte("c-00000003") }},
		"not admitted":    {change: func(*raft.InstallSnapshotRequest) {}, admit: errors.New("refused by Admit")},
	} {
		known := newAddresses()
		respond(t, known.open(t, nodeB, &handler{}, func(c *transport.Config) {
			c.Term = func() uint64 { return 1 }
			c.Admit = func(context.Context, registry.NodeID, any) error { return tt.admit }
		}))
		request := &raft.InstallSnapshotRequest{
			SnapshotVersion: 1, Configuration: raft.EncodeConfiguration(members(nodeA)),
		}
		tt.change(request)
		sender := known.open(t, nodeA, &handler{}).Transport()
		err := sender.InstallSnapshot(nodeB, nodeB, request, &raft.InstallSnapshotResponse{}, strings.NewReader(""))
		if err == nil || !strings.Contains(err.Error(), "refused") {
			t.Errorf("%s: got %v, want a refusal", name, err)
		}
	}
}

func TestSnapshotDataAreNotParsedAsMessagePack(t *testing.T) {
	t.Parallel()
	g := guard(t, func(c *transport.Config) { c.Applied = func() uint64 { return 100 } })
	const data = "\xdb\x00\x10\x00\x00" // This would be the header of a string of 1 MiB.
	if _, err := g.install(99, int64(len(data)), strings.NewReader(data)); err != nil {
		t.Error(err)
	}
}
