package store_test

import (
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func relistTopic(topic string) op {
	return func(c *store.Change) registry.Result { return c.RelistTopic(topic) }
}

func TestListingChanges(t *testing.T) {
	const first, second, third = 4, 5, 6 // These are the log indexes of the ops of a case.
	type indexes struct{ deleted, relisted, last uint64 }
	relist, remove := relistTopic("t"), deleteTopic("t")
	for name, tt := range map[string]struct {
		ops  []op
		want indexes
	}{
		"nothing":              {nil, indexes{}},
		"deleted":              {[]op{remove}, indexes{first, 0, first}},
		"created again":        {[]op{remove, createChannel("t", "c")}, indexes{first, 0, first}},
		"relisted":             {[]op{remove, relist}, indexes{first, second, second}},
		"created and relisted": {[]op{remove, createTopic("t"), relist}, indexes{first, third, third}},
		"relisted twice":       {[]op{remove, relist, relist}, indexes{first, third, third}},
		"relisted and created": {[]op{remove, relist, createChannel("t", "d")}, indexes{first, second, second}},
		"relisted and registered": {
			[]op{remove, relist, register(nodeA, 1, "p1", "t", "c")}, indexes{first, second, second},
		},
		"deleted after a relisting": {[]op{relist, remove, createTopic("t")}, indexes{second, 0, second}},
		"another topic":             {[]op{relistTopic("u"), deleteTopic("u")}, indexes{0, 0, second}},
		"a channel":                 {[]op{deleteChannel("t", "c")}, indexes{}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.must(raiseTo(store.RepairFormat), open(nodeA, 1, "p1"), register(nodeA, 1, "p1", "t", "c"))
			for _, o := range tt.ops {
				w.do(o)
			}
			w.view(func(v *store.View) error {
				got := indexes{last: v.LastListingChange()}
				if got.deleted, got.relisted = v.ListingChanges(store.Name{Topic: "t"}); got != tt.want {
					t.Errorf("got %+v, want %+v", got, tt.want)
				}
				return nil
			})
		})
	}
}

func TestRelistTopicCreatesOnlyTheTopic(t *testing.T) {
	w := newWorld(t)
	w.must(raiseTo(store.RepairFormat), open(nodeA, 1, "p1"), register(nodeA, 1, "p1", "t", "c"), deleteTopic("t"),
		relistTopic("t"))
	created := w.index
	if result := w.do(relistTopic("t")); result != registry.ResultUnchanged {
		t.Errorf("relisting a topic that exists: result %d", result)
	}
	w.view(func(v *store.View) error {
		if at := v.CreatedAt(store.Name{Topic: "t"}); at != created {
			t.Errorf("the topic was created at %d, want %d", at, created)
		}
		if v.Exists("t", "c") || v.HasRegistered(id("p1"), "t") {
			t.Errorf("more than the topic is back:\n%s", dump(v))
		}
		return nil
	})
}

// Peers of the previous release must compute the same state.
func TestOlderFormatsRecordNoListingChange(t *testing.T) {
	w := newWorld(t)
	w.must(raiseTo(store.ConditionFormat), createTopic("t"), deleteTopic("t"))
	w.view(func(v *store.View) error {
		if last := v.LastListingChange(); last != 0 {
			t.Errorf("LastListingChange() = %d, want 0", last)
		}
		return nil
	})
}
