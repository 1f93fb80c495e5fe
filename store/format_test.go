package store_test

import (
	"fmt"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestFormatOnlyRises(t *testing.T) {
	w := newWorld(t)
	for i, s := range []step{{raiseTo(3), changed}, {raiseTo(3), unchanged}, {raiseTo(2), unchanged}} {
		expect(t, fmt.Sprint("step ", i), w.do(s.op), s.result)
	}
}

// A peer of an older release stops at a command that its format does not have.
func TestRequiredFormat(t *testing.T) {
	for format, commands := range map[int][]registry.Command{
		0: {registry.CreateTopic{}, registry.RequireChannel{}, registry.UnlessCreated{Command: registry.DeleteTopic{}}},
		2: {registry.SetDrain{}, registry.FinishDrain{}},
		3: {registry.SetAddress{}, registry.Asked{Command: registry.UnlessChanged{Command: registry.SetAddress{}}}},
		4: {registry.Prune{}, registry.Acknowledge{}, registry.ConfirmDeletion{}},
		5: {registry.AdvanceRepair{Step: registry.RepairFailed}},
		6: {registry.RecordMembers{}, registry.RecordEvent{}},
		7: {registry.AdvanceRepair{Step: registry.RepairFill}, registry.ConfirmOptOut{}},
		8: {registry.AdvanceRepair{Step: registry.RepairResume}, registry.Forget{}},
	} {
		for _, command := range commands {
			expect(t, fmt.Sprintf("%#v", command), store.RequiredFormat(command), format)
		}
	}
}
