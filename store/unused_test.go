package store_test

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func prune(topic, channel string, listedAt uint64) op {
	return func(c *store.Change) registry.Result {
		return c.Prune(store.Name{Topic: topic, Channel: channel}, listedAt)
	}
}

func TestUnused(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.at = minute
	w.must(raised, createChannel("old", "created"), open(nodeA, 1, "p1"), open(nodeA, 2, "p2"),
		register(nodeA, 1, "p1", "old", "left"), unregister(nodeA, 1, "p1", "old", ""),
		register(nodeA, 1, "p1", "t", "shared"), raiseTo(store.RetirementFormat))
	w.at = 2 * minute
	w.must(createChannel("t", "planned"), createChannel("t", "adopted"), createChannel("t", "waiting"),
		createTopic("new"),
		register(nodeA, 1, "p1", "t", "adopted"), register(nodeA, 1, "p1", "t", "e#ephemeral"),
		register(nodeA, 1, "p1", "u", ""), register(nodeA, 2, "p2", "t", "shared"), drained("p2"))
	w.at = 3 * minute
	w.must(closing(nodeA, 1, "p1"))
	var got []string
	w.view(func(v *store.View) error {
		for _, topic := range append(v.Topics(), "missing") {
			for _, u := range v.Unused(topic) {
				got = append(got, fmt.Sprint(path(u.Topic, u.Channel), " ", u.Use, " ", u.Since/minute))
			}
		}
		return nil
	})
	want := []string{
		"new never 2", "old/created unknown 0", "old/left unknown 0", "old unknown 0",
		"t/adopted ended 3", "t/planned never 2", "t/waiting never 2", "u ended 3",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestPruneSparesWhatChangedAfterTheListing(t *testing.T) {
	t.Parallel()
	comes := register(nodeA, 1, "p1", "t", "c")
	for name, test := range map[string]struct {
		meanwhile              []op
		channelGoes, topicGoes bool
	}{
		"nothing":             {nil, true, true},
		"registered":          {[]op{comes}, false, false},
		"came and went":       {[]op{comes, closing(nodeA, 1, "p1")}, false, false},
		"came and deleted":    {[]op{comes, unregister(nodeA, 1, "p1", "t", "")}, false, false},
		"silent":              {[]op{comes, suspend(nodeA, 1, "p1")}, false, false},
		"topic came and went": {[]op{register(nodeA, 1, "p1", "t", ""), closing(nodeA, 1, "p1")}, true, false},
		"created again":       {[]op{deleteTopic("t"), createChannel("t", "c")}, false, false},
		"another channel":     {[]op{createChannel("t", "d")}, true, false},
	} {
		for _, format := range []int{store.PastFormat, store.RetirementFormat} {
			t.Run(fmt.Sprint(name, ", created in format ", format), func(t *testing.T) {
				w := newWorld(t)
				w.must(raiseTo(format), createChannel("t", "c"), open(nodeA, 1, "p1"))
				w.do(raiseTo(store.RetirementFormat))
				listedAt := w.index
				w.must(test.meanwhile...)
				w.do(prune("t", "c", listedAt))
				w.do(prune("t", "", listedAt))
				w.view(func(v *store.View) error {
					if v.Exists("t", "c") == test.channelGoes || v.Exists("t", "") == test.topicGoes {
						t.Errorf("the registry has:\n%s", dump(v))
					}
					return nil
				})
			})
		}
	}
}

func TestCreatingAnUnusedNameAgainProtectsItFromPrune(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(raiseTo(store.RetirementFormat), open(nodeA, 1, "p1"), register(nodeA, 1, "p1", "t", "c"),
		closing(nodeA, 1, "p1"))
	listedAt := w.index
	w.do(createChannel("t", "c"))
	w.do(prune("t", "c", listedAt))
	w.view(func(v *store.View) error {
		if got := v.Unused("t"); len(got) != 2 || got[0].Use != registry.UseNever {
			t.Errorf("got %+v", got)
		}
		return nil
	})
}

// BenchmarkOnlyNSQD measures an nsqd that is the only one of its topics, so each of its names changes its use.
func BenchmarkOnlyNSQD(b *testing.B) {
	for _, format := range []int{store.PastFormat, store.RetirementFormat} {
		for _, measured := range []string{"register", "close"} {
			b.Run(fmt.Sprint(measured, "/format", format), func(b *testing.B) {
				w := newWorld(b)
				w.must(raiseTo(format))
				phase := func(name string) {
					if b.StopTimer(); name == measured {
						b.StartTimer()
					}
				}
				for range b.N {
					phase("register")
					w.must(open(nodeA, 1, "p1"))
					for i := range registry.MaxAdopted / 2 {
						w.must(register(nodeA, 1, "p1", topicName(i), "c"))
					}
					phase("close")
					w.must(closing(nodeA, 1, "p1"))
				}
			})
		}
	}
}
