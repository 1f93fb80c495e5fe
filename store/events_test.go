package store_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// lookups is what lookups return: the channels and producers of each topic, and under "" the nsqds.
type lookups map[string]map[string]bool

// follow does what events tell.
func (l lookups) follow(events []registry.Event) error {
	for _, e := range events {
		what := cmp.Or(e.Channel, string(e.Producer))
		switch e.Kind {
		case registry.TopicCreated:
			l[e.Topic] = map[string]bool{}
		case registry.TopicDeleted:
			delete(l, e.Topic)
		case registry.NSQDAdded: // or it has new data
			l[""][what] = true
		case registry.ChannelCreated, registry.ProducerAdded:
			if l[e.Topic][what] {
				return fmt.Errorf("%s twice: %+v", e.Kind, e)
			}
			l[e.Topic][what] = true
		case registry.ChannelDeleted, registry.ProducerRemoved, registry.NSQDRemoved:
			if !l[e.Topic][what] {
				return fmt.Errorf("%s of what is not there: %+v", e.Kind, e)
			}
			delete(l[e.Topic], what)
		}
	}
	return nil
}

func lookupsOf(v *store.View) lookups {
	shown := lookups{"": {}}
	for _, n := range v.NSQDs() {
		shown[""][string(n.ID())] = true
	}
	for _, name := range v.Topics() {
		topic, _ := v.Topic(name)
		shown[name] = map[string]bool{}
		for _, channel := range topic.Channels {
			shown[name][channel] = true
		}
		for _, p := range topic.Producers {
			shown[name][string(p.ID())] = true
		}
	}
	return shown
}

// TestEventsTellAll: who follows them knows at each index what lookups return.
func TestEventsTellAll(t *testing.T) {
	for seed := range uint64(10) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 2))
			w, m, known := newWorld(t), newModel(), lookups{"": {}}
			for range 500 {
				o, told := randomOp(random, m, w.index+1)
				var events []registry.Event
				result := w.do(func(c *store.Change) registry.Result {
					defer func() { events = c.Events() }()
					return o(c)
				})
				if err := known.follow(events); err != nil || result != registry.ResultChanged && len(events) > 0 {
					t.Fatalf("%s, result %d: %v %+v", told, result, err, events)
				}
				shown := query(w, lookupsOf)
				if !maps.EqualFunc(shown, known, maps.Equal) {
					t.Fatalf("after %s:\n%s\n%+v", told, gocmp.Diff(shown, known), events)
				}
			}
		})
	}
}

// events applies an op and returns its events.
func (w *world) events(o op) (events []registry.Event) {
	w.t.Helper()
	w.do(func(c *store.Change) registry.Result {
		defer func() { events = c.Events() }()
		return o(c)
	})
	return events
}

// An nsqd is connected to several peers, and comes back to each after a restart. Only new data are news.
func TestEventsOfAConnectedNSQD(t *testing.T) {
	w := newWorld(t)
	w.must(open(nodeA, 1, "p1"), register(nodeA, 1, "p1", "t", ""))
	reconnected, upgraded := info("p1"), info("p1")
	reconnected.RemoteAddress, upgraded.Version = "p1:50001", "1.4.0"
	for i, o := range []op{open(nodeB, 1, "p1"), openProcess(nodeB, 2, reconnected, 0), closing(nodeB, 2, "p1")} {
		expect(t, fmt.Sprint("events of op ", i), w.events(o), "[]")
	}
	expect(t, "events of an upgrade", w.events(openProcess(nodeA, 2, upgraded, 0)), []registry.Event{
		{Index: w.index, Kind: registry.NSQDAdded, Producer: id("p1"), Origin: nodeA},
		{Index: w.index, Kind: registry.ProducerAdded, Topic: "t", Producer: id("p1"), Origin: nodeA},
	})
}

// TestDrainMarks belong to the address of an nsqd, not to its sessions.
func TestDrainMarks(t *testing.T) {
	w := newWorld(t)
	nsqds := func(want ...string) {
		t.Helper()
		w.view(func(v *store.View) error {
			var got []string
			for i, n := range v.NSQDs() {
				topic, _ := v.Topic("t")
				state := fmt.Sprintf("%s draining %v drained %v", n.BroadcastAddress, n.Draining, n.Drained)
				if found := slices.Contains(topic.Producers, n.ProducerInfo); found == v.Nodes()[i].Tombstones[0] || found == n.Drained {
					t.Errorf("%s: in the lookup %v, nodes %+v", state, found, v.Nodes()[i])
				}
				got = append(got, state)
			}
			if diff := gocmp.Diff(want, got); diff != "" {
				t.Error(diff)
			}
			return nil
		})
	}
	w.must(open(nodeA, 1, "p1"), open(nodeA, 2, "p2"), register(nodeA, 1, "p1", "t", ""), register(nodeA, 2, "p2", "t", ""), setDrain("p1", true))
	setAt := w.index
	nsqds("p1 draining true drained false", "p2 draining false drained false")
	for _, same := range []op{setDrain("p1", true), finishDrain("p1", setAt-1), finishDrain("p2", 0)} {
		if w.do(same) != registry.ResultUnchanged {
			t.Error("something changed")
		}
	}
	w.must(closing(nodeA, 1, "p1"))
	nsqds("p2 draining false drained false")
	w.must(finishDrain("p1", setAt), open(nodeB, 1, "p1"), register(nodeB, 1, "p1", "t", ""))
	nsqds("p1 draining true drained true", "p2 draining false drained false")
	expect(t, "finishing it again", w.do(finishDrain("p1", setAt)), unchanged)
	w.must(setDrain("p1", false))
	nsqds("p1 draining false drained false", "p2 draining false drained false")
}
