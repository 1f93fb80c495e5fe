package cluster

import (
	"errors"
	"log/slog"
	"testing"
)

func TestWatchdogCountsChecksWithoutProgress(t *testing.T) {
	steady := func(int) uint64 { return 7 }
	for name, test := range map[string]struct {
		at         func(check int) uint64
		lasting    bool
		stuck, end int // the check that finds it, 0 for none
	}{
		"nothing to do":       {at: func(int) uint64 { return 0 }},
		"progress":            {at: func(check int) uint64 { return uint64(check) }},
		"slow, with progress": {at: func(check int) uint64 { return uint64(check/stuckChecks) + 1 }},
		"done now and then":   {at: func(check int) uint64 { return uint64(min(check%stuckChecks, 1)) }},
		"hangs":               {at: steady, stuck: stuckChecks, end: fatalChecks},
		"hangs for good":      {at: steady, lasting: true, stuck: stuckChecks, end: stuckChecks},
	} {
		t.Run(name, func(t *testing.T) {
			log := slog.New(slog.DiscardHandler)
			check, end := 0, 0
			w := &watchdog{
				availability: newAvailability(), log: log, silence: func(bool) {},
				onFatal: func(err error) {
					if end > 0 || !errors.Is(err, ErrStuck) {
						t.Errorf("ended again: %v", err)
					}
					end = check
				},
				signals: []*progressSignal{
					{problem: "fine", sample: func() uint64 { return 0 }},
					{problem: name, needsRestart: test.lasting, sample: func() uint64 { return test.at(check) }},
				},
			}
			stuck := 0
			for ; check < 2*fatalChecks; check++ {
				if w.check(); w.Works() != nil && stuck == 0 {
					stuck = check
				}
			}
			if stuck != test.stuck || end != test.end {
				t.Errorf("stuck at check %d, ended at %d; want %d and %d", stuck, end, test.stuck, test.end)
			}
			test.at = func(int) uint64 { return 0 }
			if w.check(); w.Works() != nil {
				t.Errorf("works again, and is said to be: %v", w.Works())
			}
		})
	}
}

func TestLongerStallDoesNotMaskHungTransfer(t *testing.T) {
	const transferHangsAt = 2
	check, end := 0, 0
	transfer := func() uint64 {
		if check < transferHangsAt {
			return 0
		}
		return 1
	}
	w := &watchdog{
		availability: newAvailability(), log: slog.New(slog.DiscardHandler), silence: func(bool) {},
		onFatal: func(error) { end = check },
		signals: []*progressSignal{
			{problem: "replication", sample: func() uint64 { return 1 }},
			{problem: "transfer", sample: transfer, needsRestart: true},
		},
	}
	for ; check < fatalChecks; check++ {
		w.check()
	}
	if want := transferHangsAt + stuckChecks; end != want {
		t.Errorf("exited at check %d, want %d", end, want)
	}
}
