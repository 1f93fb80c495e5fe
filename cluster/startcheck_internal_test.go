package cluster

import (
	"errors"
	"testing"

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
		n.startCheck.isNeeded = func() bool { return true }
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
