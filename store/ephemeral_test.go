package store_test

import (
	"cmp"
	"testing"

	"github.com/lookupd/lookupd/registry"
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
		"an ephemeral channel":   {ops: []op{createChannel(topic, "x#ephemeral"), deleted, confirmDeletions}},
		"another channel deleted": {
			ops: []op{createChannel(topic, "d"), deleted, deleteChannel(topic, "d")}, stays: true,
		},
		"a drained nsqd left without the channel": {
			ops: []op{register(nodeA, 2, "p2", topic, ""), drained("p2"), deleted, otherCrashed, confirmDeletions},
		},
		"a drained nsqd left with a channel": {
			ops: []op{otherHas, drained("p2"), deleted, otherCrashed, confirmDeletions}, stays: true,
		},
		"a drained nsqd still has it": {
			ops: []op{register(nodeA, 2, "p2", topic, ""), drained("p2"), deleted, confirmDeletions}, stays: true,
		},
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

func TestUnconfirmedEphemeralTopics(t *testing.T) {
	for _, format := range []int{store.ConditionFormat, store.RepairFormat} {
		w := newWorld(t)
		w.must(raiseTo(format), open(nodeA, 1, "p1"), open(nodeA, 1, "p2"),
			register(nodeA, 1, "p2", "crashed#ephemeral", "c"), closing(nodeA, 1, "p2"))
		for _, topic := range []string{"durable", "e#ephemeral"} {
			w.must(register(nodeA, 1, "p1", topic, "c"), unregister(nodeA, 1, "p1", topic, ""))
		}
		want := map[registry.ConfirmDeletion]registry.ProducerID{}
		if format == store.RepairFormat {
			want[registry.ConfirmDeletion{Topic: "e#ephemeral", UnregisteredAt: w.index}] = id("p1")
		}
		expect(t, "topics", query(w, (*store.View).UnconfirmedEphemeralTopics), want)
	}
}
