package store_test

import (
	"fmt"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// A cached lookup must be dropped when its answer changes, and should survive changes that it does not show.
func TestWhichChangesInvalidateALookup(t *testing.T) {
	w := newWorld(t)
	w.must(raiseTo(store.RepairFormat), open(nodeA, 1, "p1"), open(nodeA, 1, "p2"), register(nodeA, 1, "p2", "u", ""))
	for _, step := range []struct {
		name              string
		op                op
		lookup, addresses bool
	}{
		{"topic created", createTopic("t"), true, false},
		{"topic created again", createTopic("t"), false, false},
		{"channel created", createChannel("t", "c"), true, false},
		{"channel created again", createChannel("t", "c"), false, false},
		{"topic registered", registerAndRepair(nodeA, 1, "p1", "t"), true, false},
		{"repair lists the nsqd", advance(registry.RepairList), true, false},
		{"repair ends", advance(registry.RepairDone), true, false},
		{"channel registered", register(nodeA, 1, "p1", "t", "c"), false, false},
		{"second session", open(nodeB, 1, "p1"), false, false},
		{"second holder", register(nodeB, 1, "p1", "t", ""), false, false},
		{"second session closed", closing(nodeB, 1, "p1"), false, false},
		{"first session silent", suspend(nodeA, 1, "p1"), true, false},
		{"session beside a silent one", open(nodeB, 2, "p1"), true, false},
		{"holder beside a silent one", register(nodeB, 2, "p1", "t", ""), true, false},
		{"only the silent holder remains", unregister(nodeB, 2, "p1", "t", ""), true, false},
		{"first session resumed", resume(nodeA, 1, "p1"), true, false},
		{"session without topics closed", closing(nodeB, 2, "p1"), false, false},
		{"tombstone", tombstone("t", "p1:4151"), true, false},
		{"nsqd silent", suspend(nodeA, 1, "p1"), true, false},
		{"nsqd drained", drained("p1"), true, false},
		{"another nsqd silent", suspend(nodeA, 1, "p2"), false, false},
		{"another nsqd drained", drained("p2"), false, false},
		{"another topic", createChannel("u", "c"), false, false},
		{"address set", setAddress("out", "p2", "h"), true, true},
		{"channel deleted", deleteChannel("t", "c"), true, false},
		{"topic unregistered", unregister(nodeA, 1, "p1", "t", ""), true, false},
		{"topic deleted", deleteTopic("t"), true, false},
	} {
		w.do(step.op)
		w.view(func(v *store.View) error {
			expect(t, step.name+": lookup", v.LookupChangedAfter("t", w.index-1), step.lookup)
			expect(t, step.name+": addresses", v.AddressesChangedAfter(w.index-1), step.addresses)
			expect(t, step.name+": lookup at the same index", v.LookupChangedAfter("t", w.index), false)
			return nil
		})
	}
	withRows(t, w, nil).view(func(v *store.View) error {
		expect(t, "lookup from before a snapshot", v.LookupChangedAfter("other", w.index-1), true)
		expect(t, "lookup at the snapshot", v.LookupChangedAfter("other", w.index), false)
		return nil
	})
}

func TestLookupThatDiffersIsInvalidated(t *testing.T) {
	t.Parallel()
	for seed := range 40 {
		w, log := newWorld(t), newRandomLog(seed)
		w.must(raiseTo(store.RepairFormat))
		for _, topic := range log.topics { // Most commands then concern nsqds that two peers have.
			for _, node := range []registry.NodeID{nodeA, nodeB} {
				w.doAll(open(node, 1, "p1"), register(node, 1, "p1", topic, ""))
			}
		}
		lookups, index := map[string]string{}, uint64(0)
		for range 100 {
			w.view(func(v *store.View) error {
				for _, topic := range log.topics {
					lookup := fmt.Sprint(v.Topic(topic))
					if index > 0 && lookup != lookups[topic] && !v.LookupChangedAfter(topic, index) {
						return fmt.Errorf("seed %d, index %d: %s has become %s", seed, w.index, lookups[topic], lookup)
					}
					lookups[topic] = lookup
				}
				return nil
			})
			index = w.index
			w.doAll(log.entries(w, 1+seed%2, func(*store.Change, registry.Result) {})...)
		}
	}
}

func TestOnlyAChangedProducerMustBeReadAgain(t *testing.T) {
	w := newWorld(t)
	w.must(open(nodeA, 1, "p1"), open(nodeA, 1, "p2"))
	for i, o := range []op{open(nodeB, 1, "p1"), suspend(nodeA, 1, "p1"), closing(nodeA, 1, "p1")} {
		w.must(o)
		w.view(func(v *store.View) error {
			expect(t, fmt.Sprint("p1 after op ", i), v.ProducerChangedAfter(id("p1"), w.index-1), true)
			expect(t, fmt.Sprint("p2 after op ", i), v.ProducerChangedAfter(id("p2"), w.index-1), false)
			return nil
		})
	}
	restored := query(w.restored(), func(v *store.View) bool { return v.ProducerChangedAfter(id("p2"), w.index-1) })
	expect(t, "p2 after a snapshot", restored, true)
}
