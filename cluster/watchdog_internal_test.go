package cluster

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/lookupd/lookupd/cluster/transport"
)

// A sign counts while it is due and stands still, look by look.
func TestWatchdogJudges(t *testing.T) {
	steady := func(int) uint64 { return 7 }
	for name, test := range map[string]struct {
		at         func(look int) uint64
		lasting    bool
		stuck, end int // the look that finds it, 0 for none
	}{
		"nothing to do":       {at: func(int) uint64 { return 0 }},
		"progress":            {at: func(look int) uint64 { return uint64(look) }},
		"slow, with progress": {at: func(look int) uint64 { return uint64(look/stuckAfter) + 1 }},
		"done now and then":   {at: func(look int) uint64 { return uint64(min(look%stuckAfter, 1)) }},
		"hangs":               {at: steady, stuck: stuckAfter, end: hungAfter},
		"hangs for good":      {at: steady, lasting: true, stuck: stuckAfter, end: stuckAfter},
	} {
		t.Run(name, func(t *testing.T) {
			log := slog.New(slog.DiscardHandler)
			look, end := 0, 0
			w := &watchdog{
				peer: &peer{availability: newAvailability(), log: log, net: transport.New(transport.Config{Logger: log}), cfg: Config{OnFatal: func(err error) {
					if end > 0 || !errors.Is(err, ErrStuck) {
						t.Errorf("ended again: %v", err)
					}
					end = look
				}}},
				signs: []*sign{{what: "fine", at: func() uint64 { return 0 }}, {what: name, lasting: test.lasting, at: func() uint64 { return test.at(look) }}},
			}
			stuck := 0
			for ; look < 2*hungAfter; look++ {
				if w.look(); w.Works() != nil && stuck == 0 {
					stuck = look
				}
			}
			if stuck != test.stuck || end != test.end {
				t.Errorf("stuck at look %d, ended at %d; want %d and %d", stuck, end, test.stuck, test.end)
			}
			test.at = func(int) uint64 { return 0 }
			if w.look(); w.Works() != nil {
				t.Errorf("works again, and is said to be: %v", w.Works())
			}
		})
	}
}
