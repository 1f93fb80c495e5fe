package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/test/proof/fault"
)

func TestSaidLast(t *testing.T) {
	long := "proof: first" + strings.Repeat("\nmore", 100)
	for _, test := range []struct{ name, out, want string }{
		{"reason of several lines", "seed 1\nproof: early\nround\nproof: mixed: 1 violations\n  seed 7: stale\n", "mixed: 1 violations\n  seed 7: stale"},
		{"of another part's output", "corruption: proof: corruption: 1 violations\nproof: missed: [S2]\n", "missed: [S2]"},
		{"a panic", "seed 1\npanic: no\n", "panic: no"},
		{"an end without a reason", "seed 1\nround\n", "seed 1\nround"},
		{"a long panic", "seed 1\npanic: no" + strings.Repeat("\nmore", 100), "panic: no" + strings.Repeat("\nmore", 19)},
		{"nothing", "", ""},
		{"far too much", long, "first" + strings.Repeat("\nmore", 19)},
	} {
		if got := saidLast(test.out); got != test.want {
			t.Errorf("%s: %q, want %q", test.name, got, test.want)
		}
	}
}

func TestDefaultSeedSelectsEachKindOfRound(t *testing.T) {
	const rounds = 8
	if first := stages[0].parts[0]; !strings.HasPrefix(first, fmt.Sprintf("mixed -rounds %d ", rounds)) {
		t.Fatalf("the first part is %q, want %d mixed rounds", first, rounds)
	}
	plan, seen := mixedPlan{seed: defaultSeed, old: "lookupd"}, map[string]bool{}
	hasNonVoters := false
	for n := range rounds {
		p, seed, peers := plan.variant(n)
		hasNonVoters = hasNonVoters || nonVoters(seed, peers) > 0
		for feature, has := range map[string]bool{
			"five peers": peers == 5, "stale mode": p.staleMode, "old peers": p.old != "",
		} {
			if has {
				seen[fmt.Sprintf("%s, repair=%t", feature, p.repairChannels)] = true
			}
		}
	}
	if !hasNonVoters {
		t.Error("no round has non-voters")
	}
	if len(seen) != 6 {
		t.Errorf("the rounds have %v, want each of three features with and without repair", seen)
	}
}

func TestDefaultSeedSelectsEachKindOfRevert(t *testing.T) {
	var n uint64
	part := stages[len(stages)-1].parts[0]
	if _, err := fmt.Sscanf(part, "reverts -n %d", &n); err != nil {
		t.Fatalf("the last part is %q: %v", part, err)
	}
	type cluster struct {
		voters int
		old    bool
	}
	scenarios, clusters := map[string]bool{}, map[cluster]bool{}
	for i := range n {
		plan := fault.PlanRevert(defaultSeed + i)
		scenarios[plan.Scenario], clusters[cluster{plan.Voters, plan.Old}] = true, true
	}
	if len(clusters) != 4 {
		t.Errorf("the trials have %v, want three and five voters, with and without old peers", clusters)
	}
	for seed := range uint64(100) {
		if name := fault.PlanRevert(seed).Scenario; !scenarios[name] {
			t.Fatalf("no trial has the scenario %q", name)
		}
	}
}
