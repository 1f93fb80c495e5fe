package check

import (
	"slices"
	"strings"
	"testing"
)

// partedTrial is a correct trial: a and b are reverted and go on alone, and c exits with its data.
func partedTrial() *RevertTrial {
	return &RevertTrial{
		Reverted: []string{"a", "b"}, MayPart: true,
		Writes: []RevertWrite{{"base", BeforeSnapshots}, {"old", AfterSnapshots}, {"new", Reverted}},
		Reads: []RevertRead{
			{"c", AfterSnapshots, 2, []string{"base", "old"}},
			{"a", Reverted, 2, []string{"base"}},
			{"a", Reverted, 3, []string{"base", "new"}},
			{"c", Repaired, 3, []string{"base", "new"}},
		},
		Exits:  []RevertExit{{"c", Reverted, 3, 3}},
		Intact: map[string][]string{"c": {"base", "old"}},
	}
}

func TestRevertViolations(t *testing.T) {
	type change func(*RevertTrial)
	read := func(peer string, stage Stage, topics ...string) change {
		return func(r *RevertTrial) { r.Reads = append(r.Reads, RevertRead{peer, stage, 3, topics}) }
	}
	exit := func(peer string, stage Stage, code int) change {
		return func(r *RevertTrial) { r.Exits = []RevertExit{{peer, stage, code, len(r.Reads)}} }
	}
	caughtUp := func(r *RevertTrial) {
		r.Reads, r.Exits = []RevertRead{{"a", Reverted, 3, []string{"base", "old", "new"}}}, nil
	}
	witnessed := func(r *RevertTrial) { r.Witnessed = true }
	staggered := func(r *RevertTrial) {
		r.Writes = append(r.Writes, RevertWrite{"between", BetweenSnapshots})
		r.Intact["c"] = append(r.Intact["c"], "between")
	}
	reached := func(r *RevertTrial) { r.MayPart = false }
	hasCopy := func(r *RevertTrial) { r.Copy = "copy" }
	serves := read("b", Reverted, "base", "new")
	mix := read("b", Reverted, "base", "old", "new")
	for _, test := range []struct {
		name    string
		changes []change
		want    []string // want has the beginning of each violation.
	}{
		{"majority goes on alone", nil, nil},
		{"majority catches up", []change{caughtUp}, nil},
		{"mix", []change{mix, mix}, []string{"mix: b"}},
		{"mix at an old peer", []change{mix, func(r *RevertTrial) { r.Exempt = []string{"b"} }}, nil},
		{"majority must catch up", []change{reached}, []string{"missing: a", "missing: c"}},
		{"write is dropped", []change{caughtUp, read("b", Reverted, "base", "old")}, []string{"missing: b"}},
		{"both histories serve", []change{read("b", Reverted, "base", "old")}, []string{"missing: b"}},
		{"common write is lost", []change{read("b", Reverted, "new")}, []string{"missing: b"}},
		{"minority serves", []change{read("b", Stalemate, "base", "new")}, []string{"no quorum: b"}},
		{"intact disk is overwritten", []change{func(r *RevertTrial) { r.Intact["c"] = nil }}, []string{"lost: c"}},
		{"another exit code", []change{exit("c", Reverted, 4)}, []string{"exit: c"}},
		{"exit before the revert", []change{exit("c", AfterSnapshots, 3)}, []string{"exit: c"}},
		{"exit in a stalemate", []change{exit("c", Stalemate, 3)}, []string{"exit: c"}},
		{"exit with one history", []change{caughtUp, exit("c", Reverted, 3)}, []string{"exit: c"}},
		{"exit of a peer in use", []change{witnessed, exit("a", Reverted, 3)}, []string{"exit: a"}},
		{"exit of a peer that was seen further", []change{witnessed, exit("b", Reverted, 3)}, nil},
		{"peer serves after its exit", []change{witnessed, exit("b", Reverted, 3), serves}, nil},
		{"exit of a peer that nobody has seen", []change{exit("b", Reverted, 3)}, []string{"exit: b"}},
		{"exit of a later snapshot", []change{staggered, exit("b", Reverted, 3)}, nil},
		{"exit of a copy", []change{caughtUp, hasCopy, exit("copy", Reverted, 3)}, nil},
		{"exit of the original", []change{caughtUp, hasCopy, exit("c", Reverted, 3)}, []string{"exit: c"}},
	} {
		trial := partedTrial()
		for _, change := range test.changes {
			change(trial)
		}
		if got := trial.Violations(); !slices.EqualFunc(got, test.want, strings.HasPrefix) {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}
