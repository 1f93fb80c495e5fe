package fsm_test

import (
	"slices"
	"testing"

	"github.com/lookupd/lookupd/fsm"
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

// A peer of the previous release stops at a command or field that it does not know.
func TestRepairCommandsInFormat6(t *testing.T) {
	step := func(step registry.RepairStep, movable bool) registry.Command {
		return registry.AdvanceRepair{Topic: "t", Producer: "p:1", Step: step, Movable: movable}
	}
	name := registry.Name{Topic: "t", Channel: "c"}
	for _, tt := range []struct{ command, want registry.Command }{
		{registry.RequireChannel(name), registry.CreateChannel(name)},
		{registry.RelistTopic{Topic: "t"}, registry.CreateTopic{Topic: "t"}},
		{
			registry.UnlessCreated{Command: registry.DeletePendingChannel{Topic: "t", Channel: "c"}, After: 3},
			registry.UnlessChanged{Command: registry.DeleteChannel(name), After: 3},
		},
		{step(registry.RepairPause, true), step(registry.RepairPause, false)},
		{step(registry.RepairFill, false), nil},
		{registry.ConfirmOptOut{Name: name, Producer: "p:1"}, nil},
	} {
		var got registry.Command
		if data, err := fsm.EncodeBatch(inFormat(store.ConditionFormat, tt.command)); err == nil {
			b, err := fsm.DecodeBatch(data)
			if err != nil {
				t.Fatal(err)
			}
			got = b.Commands[0]
		}
		if got != tt.want {
			t.Errorf("%#v is stored as %#v, want %#v", tt.command, got, tt.want)
		}
	}
}
