package store_test

import (
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestLastChange(t *testing.T) {
	for _, format := range []int{store.SessionFormat, store.ConditionFormat, store.RepairFormat} {
		w := newWorld(t)
		w.must(raiseTo(format), createChannel("t", "c"), createChannel("t", "d"), createTopic("other"),
			askedBy("10.0.0.1", setDrain("p1", true)), askedBy("10.0.0.1", setAddress("out", "p1", "h")),
			setDrain("p1", false))
		for command, want := range map[registry.Command]uint64{
			registry.DeleteChannel{Topic: "t", Channel: "c"}:    2,
			registry.DeleteTopic{Topic: "t"}:                    3,
			registry.SetDrain{Producer: id("p1")}:               5,
			registry.SetAddress{NSQD: id("p1"), Network: "out"}: 6,
			registry.SetAddress{NSQD: id("p1"), Network: "in"}:  0,
			registry.DeleteTopic{Topic: "u"}:                    0,
			registry.CreateTopic{Topic: "t"}:                    0,
		} {
			if format < store.ConditionFormat {
				want = 0
			}
			if got := query(w, func(v *store.View) uint64 { return v.LastChange(command) }); got != want {
				t.Errorf("format %d, %#v: got %d, want %d", format, command, got, want)
			}
		}
	}
}

func TestLatestDeletionOfAChannelOrItsTopicCounts(t *testing.T) {
	t.Parallel()
	create, channel, topic := createChannel("t", "c"), deleteChannel("t", "c"), deleteTopic("t")
	for last, ops := range map[string][]op{
		"topic": {create, channel, create, topic}, "channel": {create, topic, create, channel},
	} {
		w := newWorld(t)
		w.must(raiseTo(store.RepairFormat))
		w.must(ops...)
		for index, want := range map[uint64]bool{w.index - 1: true, w.index: false} {
			name := store.Name{Topic: "t", Channel: "c"}
			if got := query(w, func(v *store.View) bool { return v.DeletedAfter(name, index) }); got != want {
				t.Errorf("the %s was deleted at %d, but DeletedAfter(%d) = %v", last, w.index, index, got)
			}
		}
	}
}
