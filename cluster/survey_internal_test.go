package cluster

import (
	"cmp"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/raftlog"
)

// Until its removal is committed, a peer may become the leader, which alone can replace that entry.
func TestPeerIsRefusedOnlyOnceItsRemovalIsCommitted(t *testing.T) {
	t.Parallel()
	fatal := func(err error) { t.Error(err) }
	entries, logErr := raftlog.Open(t.TempDir()+"/raft.db", raftlog.Contents{}, raftlog.Config{OnFatal: fatal})
	batch, batchErr := fsm.EncodeBatch(fsm.Batch{Origin: "b", Commands: []registry.Command{registry.Noop{}}})
	state, stateErr := fsm.New(fsm.Config{Dir: t.TempDir(), OnFatal: fatal})
	if err := errors.Join(logErr, batchErr, stateErr); err != nil {
		t.Fatal(err)
	}
	defer entries.Close()
	defer state.Close()
	state.Apply(&raft.Log{Index: 2, Term: 1, Data: batch})

	synctest.Test(t, func(t *testing.T) {
		b := newBareRaft()
		b.start(t)
		r := &replica{Raft: b.Raft, entries: entries, state: state}
		if r.isRemoved("b") {
			t.Error("a peer without a configuration refuses another one")
		}
		b.lead(t) // From here on, Raft's latest configuration has only "a".
		removal := &raft.Log{Index: 3, Term: 1, Type: raft.LogConfiguration}
		if err := entries.StoreLog(removal); err != nil {
			t.Fatal(err)
		}
		if r.isRemoved("b") {
			t.Error("the peer is refused before the commit")
		}
		state.Apply(removal)
		if !r.isRemoved("b") {
			t.Error("the peer is not refused after the commit")
		}
		if r.isRemoved("c") {
			t.Error("a peer is refused that may have joined in a later entry")
		}
	})
}

func TestPeerExitsOnlyWithProofOfItsRemoval(t *testing.T) {
	t.Parallel()
	voters := []registry.NodeID{"b", "c", "d", "e"}
	all := append([]registry.NodeID{"replica"}, voters...)
	logged, committed := &peerpb.StatusResponse{Removed: true}, &peerpb.StatusResponse{RemovalCommitted: true}
	for name, test := range map[string]struct {
		statuses peerStatuses
		errs     peerErrors
		want     error
	}{
		"nobody responds":          {},
		"one knows of the commit":  {statuses: peerStatuses{"replica": committed}, want: ErrRemoved},
		"a majority has logged it": {statuses: peerStatuses{"b": logged, "c": logged, "d": logged}, want: ErrRemoved},
		"half have logged it":      {statuses: peerStatuses{"b": logged, "c": logged, "d": {}}},
		"half and a non-voter":     {statuses: peerStatuses{"b": logged, "c": logged, "replica": logged}},
		"this peer has refused the others": {errs: peerErrors{
			"b": transport.ErrRemoved, "c": transport.ErrRemoved, "d": transport.ErrRemoved, "e": transport.ErrOldCopy,
		}},
	} {
		s := survey{statuses: test.statuses, errs: test.errs}
		if err := cmp.Or(s.checkCopy(nil), s.checkRemoved(all, voters)); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}
}
