package cluster

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/fsm"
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
		if New(Config{}).admit(ctx, &raft.RequestVoteRequest{}) == nil {
			t.Error("a request for a vote was admitted")
		}
	})
}
