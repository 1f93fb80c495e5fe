package recovery_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cluster/offline"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/recovery"
	"github.com/lookupd/lookupd/registry"
)

func ids(names string) (all []registry.NodeID) {
	for name := range strings.FieldsSeq(names) {
		all = append(all, registry.NodeID(name))
	}
	return all
}

func TestSurvivors(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "node.json"), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		voters, intact, copies, damaged string
		canStart, complete              bool
		left                            int
	}{
		{"a", "a", "", "", true, true, 1},
		{"a", "", "a", "", false, true, 1},
		{"a", "", "", "a", false, false, 0},
		{"a b", "a", "", "", false, true, 1},
		{"a b c", "a b", "", "", true, true, 2},
		{"a b c", "a", "", "", false, false, 1},
		{"a b c", "a x y", "", "", false, false, 1},
		{"a b c", "a a", "a", "", false, false, 1},
		{"a b c", "a", "b", "", false, true, 2},
		{"a b c", "a", "", "b", false, false, 1},
		{"a b c d", "a b", "", "", false, true, 2},
		{"a b c d e", "a b", "", "", false, false, 2},
		{"a b c d e", "a b c", "", "", true, true, 3},
	} {
		var all []offline.Peer
		for _, id := range ids(test.intact) {
			all = append(all, offline.Peer{ID: id, Path: dir})
		}
		for _, id := range ids(test.copies) {
			all = append(all, offline.Peer{ID: id, Path: filepath.Join(dir, "before-recovery-1")})
		}
		for _, id := range ids(test.damaged) {
			all = append(all, offline.Peer{ID: id, Path: dir, LostEntries: 1})
		}
		left, canStart, complete := recovery.Survivors(ids(test.voters), all)
		if left != test.left || canStart != test.canStart || complete != test.complete {
			t.Errorf("%+v: got left=%d canStart=%t complete=%t", test, left, canStart, complete)
		}
	}
}

func TestOthersNeed(t *testing.T) {
	for _, test := range []struct {
		voters, nonVoters string
		want              bool
	}{
		{"a", "", false},
		{"a", "b", true},
		{"b", "a", false},
		{"a b", "", true},
		{"a b", "c", true},
		{"a b c", "", false},
		{"a b c d", "", false},
	} {
		peer := offline.Peer{ID: "a", Voters: ids(test.voters), NonVoters: ids(test.nonVoters)}
		if got := recovery.OthersNeed(peer); got != test.want {
			t.Errorf("%+v: got %t", test, got)
		}
	}
}

func TestOneCluster(t *testing.T) {
	peers := func(clusters string) (all []offline.Peer) {
		for id := range strings.FieldsSeq(clusters) {
			all = append(all, offline.Peer{ClusterID: id})
		}
		return all
	}
	for _, test := range []struct {
		named, aside  string
		kept, leftOut int
		fails         bool
	}{
		{named: "x x", aside: "x", kept: 3},
		{named: "x", aside: "y x", kept: 2, leftOut: 1},
		{aside: "y x x", kept: 1, leftOut: 2},
		{named: "x y", aside: "z", fails: true},
	} {
		leftOut := 0
		kept, err := recovery.OneCluster(peers(test.named), peers(test.aside), func(error) { leftOut++ })
		if len(kept) != test.kept || leftOut != test.leftOut || (err != nil) != test.fails {
			t.Errorf("%+v: kept %d, left out %d, error %v", test, len(kept), leftOut, err)
		}
	}
}
