package store_test

import (
	"cmp"
	"testing"

	"github.com/lookupd/lookupd/store"
)

func TestEphemeralTopicGoesWithItsLastDurableChannel(t *testing.T) {
	t.Parallel()
	const topic = "e#ephemeral"
	var (
		deleted      = unregister(nodeA, 1, "p1", topic, "")
		crashed      = closing(nodeA, 1, "p1")
		otherHas     = register(nodeA, 2, "p2", topic, "d")
		otherCrashed = closing(nodeA, 2, "p2")
	)
	for name, test := range map[string]struct {
		format int
		ops    []op
		stays  bool
	}{
		"deleted on the nsqd":    {ops: []op{deleted, confirmDeletions}},
		"channel deleted there":  {ops: []op{unregister(nodeA, 1, "p1", topic, "c"), deleted, confirmDeletions}},
		"deleted in lookupd":     {ops: []op{crashed, deleteChannel(topic, "c")}},
		"not confirmed yet":      {ops: []op{deleted}, stays: true},
		"nsqd crashed":           {ops: []op{crashed, confirmDeletions}, stays: true},
		"nsqd was shutting down": {ops: []op{deleted, crashed, confirmDeletions}, stays: true},
		"nsqd still has it":      {ops: []op{deleteChannel(topic, "c")}, stays: true},
		"another nsqd has it":    {ops: []op{otherHas, deleted, confirmDeletions}, stays: true},
		"another nsqd crashed":   {ops: []op{otherHas, otherCrashed, deleted, confirmDeletions}, stays: true},
		"an operator's channel":  {ops: []op{createChannel(topic, "d"), deleted, confirmDeletions}, stays: true},
		"in the previous format": {format: store.ConditionFormat, ops: []op{deleted, confirmDeletions}, stays: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.must(raiseTo(cmp.Or(test.format, store.RepairFormat)), open(nodeA, 1, "p1"), open(nodeA, 2, "p2"),
				register(nodeA, 1, "p1", topic, "c"))
			for _, o := range test.ops {
				w.do(o)
			}
			w.view(func(v *store.View) error {
				if v.Exists(topic, "") != test.stays {
					t.Errorf("the topic exists: %v, with the channels %v", !test.stays, v.Channels(topic))
				}
				return v.Check()
			})
		})
	}
}
