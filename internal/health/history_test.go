package health_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestHistoryProblemsAreNamedOnce(t *testing.T) {
	type problems [3][]api.HistoryProblem
	one := func(kind api.HistoryKind, with string) []api.HistoryProblem {
		return []api.HistoryProblem{{Kind: kind, With: with}}
	}
	forkWithA, forkWithB, oldC := one(api.HistoryFork, "a"), one(api.HistoryFork, "b"), one(api.HistoryOldCopy, "c")
	for name, test := range map[string]struct {
		problems problems
		what     string
		level    api.Level
		state    api.State
	}{
		"a fork, from the side that serves": {
			problems{slices.Concat(forkWithB, one(api.HistoryFork, "c")), forkWithA, forkWithA},
			"the history of a differs from that of b, c", api.LevelCrit, api.StateDegraded,
		},
		"an old copy": {
			problems{oldC, oldC},
			"c came with an old copy of the data, which a, b refused",
			api.LevelCrit, api.StateDegraded,
		},
		"two old copies": {
			problems{slices.Concat(oldC, one(api.HistoryOldCopy, "b"))},
			"b, c came with an old copy",
			api.LevelCrit, api.StateDegraded,
		},
		"a copy that the voters refuse does not hold up a restart": {
			problems{1: one(api.HistoryCopy, "10.0.0.9:4163")},
			"a copy of b runs at 10.0.0.9:4163",
			api.LevelWarn, api.StateHealthy,
		},
		"a kind of a later release": {
			problems{1: one("new", "c")}, `b: problem "new" with c`, api.LevelWarn, api.StateHealthy,
		},
	} {
		s := testutil.HealthyStatus()
		for i := range s.Peers {
			s.Peers[i].HistoryProblems = test.problems[i]
			s.Peers[i].Serving = new(!slices.Contains(test.problems[i], forkWithB[0]))
		}
		health.Summarize(s, health.LocalPeer{Ready: true})
		found := slices.DeleteFunc(checkStatus(s).Findings, func(f api.Finding) bool { return f.Rule != "state" })
		if len(found) != 1 || found[0].Level != test.level || !strings.HasPrefix(found[0].What, test.what) {
			t.Errorf("%s: the findings are %+v", name, found)
		} else if s.State != test.state || !strings.Contains(s.Sentence, found[0].Next) {
			t.Errorf("%s: the status is %q", name, s.Sentence)
		}
	}
}

func TestResetIsAdvisedOnlyBesideAQuorumWithoutTheOldCopy(t *testing.T) {
	for serving, want := range map[string]string{"ab": "'lookupctl reset'", "b": "before you reset", "": "restart a"} {
		s := testutil.HealthyStatus()
		s.Peers[0].HistoryProblems = []api.HistoryProblem{{Kind: api.HistoryOldCopy, With: "c"}}
		for i, p := range s.Peers {
			s.Peers[i].Serving = new(strings.Contains(serving, p.Name))
		}
		if health.Summarize(s, health.LocalPeer{Ready: true}); !strings.Contains(s.Sentence, want) {
			t.Errorf("while %q serve, the status is %q", serving, s.Sentence)
		}
	}
}
