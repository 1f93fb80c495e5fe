package fsm_test

import (
	"slices"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// A former leader must not end a repair, because its successor may have paused the topic again.
func TestRepairStepOfAnotherTermIsRefused(t *testing.T) {
	m, p := newMachine(t), info("p1").ID()
	m.apply(batch(nodeA, 1, registry.RaiseFormat{Format: store.SessionFormat, Release: "test"}))
	apply := func(commands ...registry.Command) []registry.Result {
		b := batch(nodeA, m.index+1, commands...)
		b.Format = store.SessionFormat
		return m.apply(b).Results
	}
	request := registry.RegisterAndRepair{Session: sid(nodeA, 1), Producer: p, Topic: "t"}
	apply(open(nodeA, 1, "p1"), registry.CreateChannel{Topic: "t", Channel: "c"},
		registry.UnlessDeleted{Command: request})
	end := registry.AdvanceRepair{Topic: "t", Producer: p, Index: m.index, Step: registry.RepairUnneeded}
	for _, tt := range []struct {
		term    uint64 // All entries are in term 1.
		want    registry.Result
		repairs int
	}{{0, registry.ResultTermEnded, 1}, {2, registry.ResultTermEnded, 1}, {1, changed, 0}} {
		end.Term = tt.term
		got := apply(end)
		m.view(func(v *store.View) error {
			if !slices.Equal(got, results(tt.want)) || len(v.Repairs()) != tt.repairs {
				t.Errorf("term %d: results %v, repairs %+v", tt.term, got, v.Repairs())
			}
			return nil
		})
	}
}
