package check

import (
	"strings"
	"testing"

	"github.com/lookupd/lookupd/test/proof/history"
)

func TestReplayFindsWrongResponsesWithoutNotes(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*history.History, *Log)
		want   string
	}{
		"correct":       {func(*history.History, *Log) {}, ""},
		"lost producer": {func(h *history.History, _ *Log) { h.Ops[2].Shown.Producers = nil }, "the log up to there"},
		"lost write":    {func(_ *history.History, l *Log) { l.Commands = l.Commands[:2] }, "does not hold it"},
		"lost entry":    {func(_ *history.History, l *Log) { l.Last = 3 }, "nobody applied"},
		"stale read":    {func(h *history.History, _ *Log) { h.Ops[4].Index = 3 }, "rests on less"},
	} {
		h, l := story()
		l.Answered = nil
		tt.change(h, l)
		got := strings.Join(Replay(h, l).Violations, "\n")
		if !strings.Contains(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("%s: violations %q, want %q", name, got, tt.want)
		}
	}
}

func TestReadDisksStopsAtTheHighestReturnedIndex(t *testing.T) {
	peers := []string{killedPeer(t), killedPeer(t)}
	for index, want := range map[uint64]uint64{2: 2, 5: 3} {
		l, err := ReadDisks(&history.History{Ops: []*history.Op{{Outcome: history.OK, Index: index}}}, peers)
		must(t, err)
		if l.Last != want || len(l.Problems) > 0 {
			t.Errorf("index %d: last entry %d and problems %q, want %d and none", index, l.Last, l.Problems, want)
		}
	}
}
