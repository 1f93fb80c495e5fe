package cluster

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/raftlog"
)

// A leader that got no answer sends its snapshot again, and the first one may arrive last:
// after entries that this peer has confirmed and does not know to be committed yet.
func TestRepeatedSnapshotIsNotInstalled(t *testing.T) {
	fatal := func(err error) { t.Error(err) }
	log, err := raftlog.Open(t.TempDir()+"/raft.db", raftlog.Contents{}, raftlog.Config{OnFatal: fatal})
	if err != nil {
		t.Fatal(err)
	}
	state, err := fsm.New(fsm.Config{
		Dir: t.TempDir(), ClusterID: func() string { return "" },
		Logger: slog.New(slog.DiscardHandler), OnFatal: fatal,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(log.Close(), state.Close()); err != nil {
			t.Error(err)
		}
	})
	p := &Node{raftLog: log, fsm: state}
	const snapshot = 500
	if index := p.settledIndex(); index > snapshot {
		t.Errorf("before the first time: %d", index)
	}
	if err := log.StoreLog(&raft.Log{Index: snapshot + 1, Term: 1}); err != nil {
		t.Fatal(err)
	}
	if index := p.settledIndex(); index <= snapshot {
		t.Errorf("the snapshot would be installed again: %d", index)
	}
}

// The peer port accepts requests while Raft is still restoring its snapshot. In particular, the
// peer must not confirm a leader's term on the strength of a term of 0.
func TestRequestsBeforeOpenAreDeclined(t *testing.T) {
	h := handler{New(Config{Name: "a", Logger: slog.New(slog.DiscardHandler)})}
	if resp := h.Answer(t.Context(), &peerpb.ConfirmRequest{Term: 5}).(*peerpb.ConfirmResponse); resp.Ok {
		t.Error("the peer confirmed a term")
	}
	resp := h.Answer(t.Context(), &peerpb.StatusRequest{PollTerm: 5}).(*peerpb.StatusResponse)
	if resp.CommitIndex != 0 || len(resp.About) > 0 || resp.SupportsElection || !resp.Unavailable {
		t.Errorf("status: %v", resp)
	}
	for want, requests := range map[peerpb.Code][]proto.Message{
		peerpb.Code_CODE_NOT_READY: {&peerpb.JoinRequest{}, &peerpb.AgreeRequest{}},
		peerpb.Code_CODE_NOT_LEADER: {
			&peerpb.ForwardRequest{}, &peerpb.ReadIndexRequest{}, &peerpb.RemoveRequest{},
			&peerpb.TransferRequest{}, &peerpb.AutopilotRequest{},
		},
	} {
		for _, req := range requests {
			if got := h.Answer(t.Context(), req).(interface{ GetCode() peerpb.Code }).GetCode(); got != want {
				t.Errorf("%T: %v, want %v", req, got, want)
			}
		}
	}
}

// Open fails if Raft has started from an older snapshot and has forgotten entries. With its vote, a candidate that
// lacks those entries could win.
func TestRaftReceivesNoRequestUntilOpenHasSucceeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if New(Config{}).admit(ctx, peerB, &raft.RequestVoteRequest{}) == nil {
			t.Error("a request for a vote was admitted")
		}
	})
}

// installSnapshot sends the node a snapshot that ends at index in term 3.
func (s *stubPeer) installSnapshot(index uint64, size int64, data io.Reader) error {
	to, term := s.node.ID(), uint64(3)
	if index <= s.node.raft.CommitIndex() { // Any other term would be another history.
		term = s.node.raftLog.Lineage().At(index).Number
	}
	return s.Transport().InstallSnapshot(raft.ServerID(to), raft.ServerAddress(to), &raft.InstallSnapshotRequest{
		RPCHeader: s.header(), SnapshotVersion: raft.SnapshotVersionMax,
		Term: 3, LastLogTerm: term, LastLogIndex: index, Size: size, ConfigurationIndex: 1,
		Configuration: raft.EncodeConfiguration(s.node.raft.GetConfiguration().Configuration()),
	}, &raft.InstallSnapshotResponse{}, data)
}

// Package transport skips each check for which the Node passes no function.
func TestHarmfulRequestsDoNotReachRaft(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleFollower(t)
		c := n.stubs[peerC]
		for name, send := range map[string]func() error{
			"an entry without a checksum": func() error {
				entries := []*raft.Log{{Index: 2, Term: 3, Type: raft.LogNoop}}
				req := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entries}
				return c.appendEntries(req)
			},
			"an implausible term":   func() error { return c.appendEntries(&raft.AppendEntriesRequest{Term: 1 << 40}) },
			"an oversized snapshot": func() error { return c.installSnapshot(9, 1<<60, strings.NewReader("")) },
			"a transfer by a follower": func() error {
				to, req := n.ID(), &raft.TimeoutNowRequest{RPCHeader: c.header()}
				resp := &raft.TimeoutNowResponse{}
				return c.Transport().TimeoutNow(raft.ServerID(to), raft.ServerAddress(to), req, resp)
			},
		} {
			if err := inBackground(t, send)(); err == nil || n.raft.CurrentTerm() != 2 {
				t.Fatalf("%s got %v, and the term is %d", name, err, n.raft.CurrentTerm())
			}
		}
	})
}

func TestSnapshotBehindTheStateOrTheCommitIndexIsIgnored(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		applied, committed := newIdleFollower(t), newIdleLeader(t, 3, 0)
		applied.applyAt(9, registry.Noop{})
		for n, index := range map[*idleNode]uint64{applied: 9, committed: committed.commitWithoutApplying()} {
			if settled := n.settledIndex(); settled != index {
				t.Fatalf("the settled index is %d, want %d", settled, index)
			}
			// Raft could not install this one.
			must(t, n.stubs[peerB].installSnapshot(index-1, 0, strings.NewReader("")))
		}
	})
}

func TestEarlierEpochOfAPeerIsRefusedAfterARestart(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleNode(t, 3, 0)
		req := &peerpb.StatusRequest{Brief: true}
		must(t, n.newStub(peerB, 2).call(req, &peerpb.StatusResponse{}))
		n.start(n.allLoops...)
		waitUntil(t, "the epoch is on disk", func() bool {
			known, err := n.cfg.Dir.LoadAddresses()
			return err == nil && known[peerB].Epoch == 2
		})
		must(t, n.restart(testClusterID))
		if err := n.stubs[peerB].call(req, &peerpb.StatusResponse{}); !errors.Is(err, transport.ErrOldEpoch) {
			t.Errorf("the peer in epoch 1 got %v", err)
		}
	})
}
