package recovery_test

import (
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cluster/offline"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/recovery"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/lineage"
)

// committedPeer returns one of three voters, which has committed its whole log. Each term begins at ten times its
// position, and has the same number and ID.
func committedPeer(id registry.NodeID, last uint64, terms ...uint64) offline.Peer {
	p := offline.Peer{
		Path: "/" + string(id), ID: id, LastIndex: last, KeepsLineage: true, Voters: []registry.NodeID{"a", "b", "c"},
		Lineage: lineage.Lineage{Last: last, Committed: last},
	}
	for i, term := range terms {
		p.Lineage.Terms = append(p.Lineage.Terms, lineage.Term{Number: term, First: max(1, 10*uint64(i)), ID: term})
	}
	return p
}

func TestForkIsDescribedOnlyIfTheBestLogLacksACommit(t *testing.T) {
	t.Parallel()
	intact, behind, goneOn := committedPeer("c", 30, 2), committedPeer("a", 9, 2), committedPeer("a", 50, 2, 3)
	if got := recovery.DescribeFork(intact, []offline.Peer{behind, intact}); got != "" {
		t.Errorf("a peer that is behind: %s", got)
	}
	got := recovery.DescribeFork(goneOn, []offline.Peer{goneOn, intact})
	for _, want := range []string{"/c has committed up to entry 30", "up to entry 50", "from entry 10"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}

func TestOnlyAMajorityThatLacksACommitHasReverted(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change     func(b *offline.Peer)
		reverted   int
		canCatchUp bool
	}{
		"both are behind":      {func(*offline.Peer) {}, 2, true},
		"one merely lags":      {func(b *offline.Peer) { *b = committedPeer("b", 30, 2, 3) }, 0, false},
		"one has run 0.6.0":    {func(b *offline.Peer) { b.KeepsLineage = false }, 2, false},
		"one has other voters": {func(b *offline.Peer) { b.Voters = b.Voters[:2] }, 2, false},
		"one has another tail": {func(b *offline.Peer) { b.Lineage.Last, b.LastIndex = 12, 12 }, 2, false},
	} {
		best, b := committedPeer("c", 30, 2, 3), committedPeer("b", 9, 2)
		test.change(&b)
		reverted, canCatchUp := recovery.Reverted(best, []offline.Peer{committedPeer("a", 9, 2), b, best})
		if len(reverted) != test.reverted || canCatchUp != test.canCatchUp {
			t.Errorf("%s: %d have reverted, and whether they can catch up is %v", name, len(reverted), canCatchUp)
		}
	}
}
