package store_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// fleets has, for each shape of a fleet, what one of its nsqds has done after it opened its session.
var fleets = map[string]func(host string) []op{
	"shared channels": func(host string) []op {
		return []op{register(nodeA, 1, host, "t", "a"), register(nodeA, 1, host, "t", "b")}
	},
	"a channel each": func(host string) []op { return []op{register(nodeA, 1, host, "t", host)} },
	"an ephemeral channel each": func(host string) []op {
		return []op{register(nodeA, 1, host, "t", host+"#ephemeral")}
	},
	"a deleted channel each": func(host string) []op {
		return []op{register(nodeA, 1, host, "t", host), unregister(nodeA, 1, host, "t", host), confirmOptOuts}
	},
	"no channel": func(host string) []op { return []op{register(nodeA, 1, host, "t", "")} },
	"departed": func(host string) []op {
		return []op{register(nodeA, 1, host, "t", ""), createChannel("t", "a"), closing(nodeA, 1, host)}
	},
	"departed with a channel each": func(host string) []op {
		return []op{register(nodeA, 1, host, "t", host), closing(nodeA, 1, host)}
	},
	"drained": func(host string) []op {
		return []op{register(nodeA, 1, host, "t", "a"), setDrain(host, true), drained(host)}
	},
	"in a network": func(host string) []op { return []op{setAddress("outside", host, "gateway")} },
}

// The work is counted in rows, so this test does not depend on the speed of the machine.
func TestWorkForAnNSQDDoesNotGrowWithTheOthers(t *testing.T) {
	t.Parallel()
	for shape, other := range fleets {
		t.Run(shape, func(t *testing.T) {
			t.Parallel()
			small, large := workOfALife(t, other, 40), workOfALife(t, other, 200)
			for step, work := range large {
				if work > small[step]+5 { // The history and empty ranges can differ by a few rows.
					t.Errorf("%s takes %d rows among 40 nsqds, and %d among 200", step, small[step], work)
				}
			}
		})
	}
}

// workOfALife returns the work for each step in the life of an nsqd that starts after others.
func workOfALife(t *testing.T, other func(host string) []op, others int) map[string]uint64 {
	w := newWorld(t)
	ops := []op{raiseTo(store.IdentityFormat), open(nodeA, 1, "first")}
	for i := range 40 { // The topic has enough channels to be indexed in every shape.
		ops = append(ops, register(nodeA, 1, "first", "t", fmt.Sprint("tail", i, "#ephemeral")))
	}
	for i := range others {
		host := fmt.Sprint("other", i)
		ops = slices.Concat(ops, []op{open(nodeA, 1, host)}, other(host))
	}
	w.doAll(append(ops, setDrain("first", true), drained("first"))...)

	const host = "self" // It sorts after the others.
	read := func(c *store.Change) registry.Result {
		c.BareSince("t", info(host))
		c.Held(nodeA, id(host))
		c.CountNames(id(host), 1000)
		c.NetworkOf("outside", id(host))
		for range c.ChannelsToCreate(id(host), "t", true) {
			break
		}
		for range c.Namesakes(info(host)) {
			t.Error("the nsqd has a namesake")
		}
		return unchanged
	}
	work := map[string]uint64{}
	for _, step := range []struct {
		name string
		op   op
	}{
		{"the start", open(nodeA, 1, host)},
		{"a new address", setAddress("outside", host, "gateway")},
		{"reading before it has the topic", read},
		{"a topic", registerAndRepair(nodeA, 1, host, "t")},
		{"reading while it has no channel", read},
		{"a channel", received(1, register(nodeA, 1, host, "t", "own"))},
		{"a second channel", received(1, register(nodeA, 1, host, "t", "second"))},
		{"a deleted channel", unregister(nodeA, 1, host, "t", "second")},
		{"a second session", open(nodeB, 1, host)},
		{"reading while it has a channel", read},
		{"a tombstone", tombstone("t", info(host).HTTPAddress())},
		{"a deleted topic", unregister(nodeA, 1, host, "t", "")},
		{"the topic's return", register(nodeA, 1, host, "t", "own")},
		{"the stop", closing(nodeA, 1, host)},
		{"a removed address", setAddress("outside", host, "")},
		{"a refused prune", prune("t", "", 1<<32)},
	} {
		before := w.state.Steps()
		w.do(step.op)
		work[step.name] = w.state.Steps() - before
	}
	return work
}

func TestIndexesFollowTheirTransaction(t *testing.T) {
	w := newWorld(t)
	w.must(raiseTo(store.IdentityFormat), open(nodeA, 1, "p1"))
	for i := range 40 {
		w.must(register(nodeA, 1, "p1", "t", fmt.Sprint("c", i)))
	}
	held := func(v *store.View) int { return len(v.Held(nodeA, id("p1"))) }

	errAborted := errors.New("aborted")
	err := w.state.Update(func(c *store.Change) error {
		closing(nodeA, 1, "p1")(c)
		return errAborted
	})
	if !errors.Is(err, errAborted) {
		t.Fatal(err)
	}
	expect(t, "names after an aborted transaction", query(w, held), 41)

	earlier, err := w.state.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer earlier.Close()
	w.must(closing(nodeA, 1, "p1"), deleteTopic("t"), createTopic("u"))
	expect(t, "names in an earlier view", held(earlier.View), 41)
	expect(t, "check of an earlier view", earlier.Check(), nil)
	expect(t, "names now", query(w, held), 0)
}

func TestHasChannelsPerHost(t *testing.T) {
	type channels = map[string][]string
	for name, tt := range map[string]struct {
		hosts channels
		want  bool
	}{
		"no channel":                 {channels{"p1": {""}, "p2": {""}}, false},
		"only one has channels":      {channels{"p1": {"a", "b"}, "p2": {"x#ephemeral"}}, false},
		"one lacks some":             {channels{"p1": {"a", "b"}, "p2": {"b"}}, false},
		"own and shared ones":        {channels{"p1": {"a", "z"}, "p2": {"b", "z"}}, false},
		"one each":                   {channels{"p1": {"a"}, "p2": {"b"}}, true},
		"several each":               {channels{"p1": {"a", "c", "d"}, "p2": {"b"}, "p3": {""}}, true},
		"an ephemeral one is shared": {channels{"p1": {"a", "x#ephemeral"}, "p2": {"b", "x#ephemeral"}}, true},
	} {
		w := newWorld(t)
		w.must(raiseTo(store.IdentityFormat), createChannel("t", "unused"))
		for host, names := range tt.hosts {
			w.must(open(nodeA, 1, host))
			for _, channel := range names {
				w.must(register(nodeA, 1, host, "t", channel))
			}
		}
		perHost := func(v *store.View) bool { return v.HasChannelsPerHost("t") }
		expect(t, name, query(w, perHost), tt.want)
		w.must(requireChannel("t", "archive"))
		expect(t, name+", and one for all nsqds", query(w, perHost), false)
	}
}
