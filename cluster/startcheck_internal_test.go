package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func TestCompareWithLeader(t *testing.T) {
	const index = 1030
	mine := []fsm.HashMark{{Index: 1024, Hash: 1}, {Index: 1030, Hash: 2}, {Index: 1031, Hash: 3}}
	for name, test := range map[string]struct {
		mine    []fsm.HashMark
		leaders map[uint64]uint64
		want    error
	}{
		"equal at the index":             {mine, map[uint64]uint64{1030: 2}, nil},
		"equal later":                    {mine, map[uint64]uint64{1031: 3, 1032: 4}, nil},
		"different":                      {mine, map[uint64]uint64{1024: 1, 1030: 9}, errDiffers},
		"equal only before":              {mine, map[uint64]uint64{1024: 1, 1100: 7}, errNotCompared},
		"an older leader without hashes": {mine, nil, nil},
		"an older leader that is equal":  {mine, map[uint64]uint64{1024: 1}, nil},
		"an older leader that differs":   {mine, map[uint64]uint64{1024: 9}, errDiffers},
		"no hashes of its own":           {nil, map[uint64]uint64{1030: 2}, nil},
	} {
		if err := compareWithLeader(test.mine, test.leaders, index); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}
}

func TestCompareWithVoters(t *testing.T) {
	mine := []fsm.HashMark{{Index: 7, Hash: 1}, {Index: 8, Hash: 2}}
	same, behind, other := map[uint64]uint64{8: 2}, map[uint64]uint64{7: 1}, map[uint64]uint64{8: 9}
	for name, test := range map[string]struct {
		others peerHashes
		want   error
	}{
		"no hash in common":                 {peerHashes{peerB: {1: 5}}, nil},
		"one against one":                   {peerHashes{peerB: other}, errDiffers},
		"two against one":                   {peerHashes{peerB: other, peerC: same}, nil},
		"agreement only before the dispute": {peerHashes{peerB: other, peerC: behind}, errDiffers},
		"a non-voter differs":               {peerHashes{peerD: other}, nil},
	} {
		err := compareWithVoters(mine, test.others, []registry.NodeID{"a", peerB, peerC})
		if !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}
}

func TestFollowerWaitsWhileOnlyTheLeaderDiffers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleFollower(t)
		n.starting.set(ErrNotReady, 0)
		own := n.fsm.HashMarks()[0]
		leaderHas := func(applied, hash uint64) {
			n.setStatuses(peerStatuses{peerB: {
				AppliedIndex: applied, HashMarks: []*peerpb.HashMark{{Index: applied, Hash: hash}},
			}})
		}
		n.setStatuses(nil)
		if err := n.startCheck.compare(testContext(t), own.Index); !errors.Is(err, errNotCompared) {
			t.Errorf("without a response: %v", err)
		}
		leaderHas(own.Index-1, 0)
		if err := n.startCheck.compare(testContext(t), own.Index); !errors.Is(err, errNotCompared) {
			t.Errorf("before the leader has applied the entry: %v", err)
		}

		leaderHas(own.Index, own.Hash+1)
		n.start(n.startCheck.run)
		fit := inBackground(t, func() error { return n.awaitFitToServe(testContext(t), own.Index) })
		waitUntil(t, "the peer says why it is not ready", func() bool { return errors.Is(n.Ready(), errDiffers) })
		if err := n.awaitFitToServe(shortContext(t), own.Index); err == nil {
			t.Error("the peer may serve although it differs")
		}
		leaderHas(own.Index, own.Hash)
		must(t, fit())
		must(t, n.fatalError())
	})
}

func TestOnlyAPeerBeyondTheReadIndexIsAhead(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleFollower(t)
		n.applyAt(5, registry.Noop{})
		n.start(n.reader.index.run)
		requests, responses := intercept[*peerpb.ReadIndexRequest](n.stubs[peerB])
		round := func(during func()) error {
			result := inBackground(t, func() error { _, err := n.reader.index.get(testContext(t)); return err })
			<-requests
			during()
			responses <- &peerpb.ReadIndexResponse{Code: peerpb.Code_CODE_OK, Index: 5}
			return result()
		}
		// Entries can overtake the response.
		must(t, round(func() { n.applyAt(6, registry.Noop{}) }))
		must(t, n.fatalError())
		if err, fatal := round(func() {}), n.fatalError(); !errors.Is(err, ErrAhead) || !errors.Is(fatal, ErrAhead) {
			t.Errorf("the round fails with %v, and the peer exits with %v", err, fatal)
		}
	})
}

func TestCheckSuperseded(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleNode(t, 3, 0)
		n.clusterID.Store(new("old")) // All stubs are now of another cluster.
		met := map[registry.NodeID]uint64{peerB: 1}
		recovered := n.greet(met).errs
		self := n.ID()
		three, alone := []registry.NodeID{self, peerB, peerC}, []registry.NodeID{self}
		sawLeader := func(ago time.Duration) peerStatuses {
			return peerStatuses{peerC: {LastContactMs: ago.Milliseconds()}}
		}
		for name, test := range map[string]struct {
			greeting        greeting
			voters, members []registry.NodeID
			want            error
		}{
			"nobody else responds": {greeting{nil, recovered, met}, three, three, ErrSuperseded},
			"a peer never had a leader": {
				greeting{sawLeader(-time.Millisecond), recovered, met}, three, three, ErrSuperseded,
			},
			"had one long ago":    {greeting{sawLeader(rebootTime), recovered, met}, three, three, ErrSuperseded},
			"had one lately":      {greeting{sawLeader(rebootTime - time.Second), recovered, met}, three, three, nil},
			"a peer leads":        {greeting{sawLeader(0), recovered, met}, three, three, nil},
			"recovered non-voter": {greeting{nil, recovered, met}, without(three, peerB), three, ErrSuperseded},
			"the only voter":      {greeting{nil, recovered, met}, alone, three, nil},
			"recovered ex-member": {greeting{nil, recovered, met}, without(three, peerB), without(three, peerB), nil},
			"peers are down":      {greeting{nil, peerErrors{peerB: errors.New("refused")}, met}, three, three, nil},
			"outlived":            {greeting{nil, recovered, nil}, three, three, nil},
		} {
			if err := test.greeting.checkSuperseded(self, test.voters, test.members); !errors.Is(err, test.want) {
				t.Errorf("%s: got %v, want %v", name, err, test.want)
			}
		}
	})
}

func TestLeaderMayOverwriteOnlyEntriesThatAreNotApplied(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n, leadersLog := newIdleNode(t, 3, 0), newIdleNode(t, 3, 0).raftLog
		send := func(term, index, previousTerm, commit uint64) error {
			entry := &raft.Log{Index: index, Term: term, Data: encodeCommand(t, peerB, index, registry.Noop{})}
			must(t, leadersLog.StoreLog(entry)) // This gives it a checksum.
			return n.stubs[peerB].appendEntries(&raft.AppendEntriesRequest{
				Term: term, PrevLogEntry: index - 1, PrevLogTerm: previousTerm, Entries: []*raft.Log{entry},
				LeaderCommitIndex: commit,
			})
		}
		termAt := func(index uint64) uint64 {
			var entry raft.Log
			must(t, n.raftLog.GetLog(index, &entry))
			return entry.Term
		}
		must(t, errors.Join(send(2, 2, 1, 0), send(2, 3, 2, 2), n.WaitApplied(testContext(t), 2)))
		must(t, send(3, 3, 2, 2))
		if err := n.fatalError(); err != nil || termAt(3) != 3 {
			t.Errorf("the uncommitted entry has term %d, and the peer exits with %v", termAt(3), err)
		}
		must(t, send(4, 2, 1, 0))
		if err := n.fatalError(); !errors.Is(err, ErrAhead) || termAt(2) != 2 || termAt(3) != 3 {
			t.Errorf("the applied entry has term %d, and the peer exits with %v", termAt(2), err)
		}
		// A snapshot replaces the whole log.
		must(t, errors.Join(guardedLog{n.raftLog, n.fsm, n.cfg.OnFatal}.DeleteRange(1, 3), n.fatalError()))
	})
}

func TestStartingPeerExitsIfAMajorityHasAnotherHash(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleFollower(t)
		own := n.fsm.HashMarks()[0]
		other := &peerpb.StatusResponse{
			AppliedIndex: own.Index, HashMarks: []*peerpb.HashMark{{Index: own.Index, Hash: own.Hash + 1}},
		}
		n.setStatuses(peerStatuses{peerB: other, peerC: other})
		n.start(n.startCheck.run)
		passed := n.startCheck.begin(own.Index)
		if err := testutil.Receive(t, n.fatal, "the peer to exit"); !errors.Is(err, ErrDiverged) {
			t.Errorf("the peer exits with %v", err)
		}
		select {
		case <-passed:
			t.Error("the peer may serve")
		default:
		}
	})
}
