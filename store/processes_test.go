package store_test

import (
	"slices"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func openProcess(node registry.NodeID, seq uint64, p registry.ProducerInfo, startTime int64) op {
	return func(c *store.Change) registry.Result { return c.OpenProcessSession(sid(node, seq), p, startTime) }
}

func TestNewSessionInheritsNothingFromAnEarlierProcess(t *testing.T) {
	otherHost, otherPort := info("p1"), info("p1")
	otherHost.Hostname, otherPort.HTTPPort = "other", 1
	for name, tt := range map[string]struct {
		open         op
		heldA, heldB bool
	}{
		"later process on the same peer": {openProcess(nodeA, 3, info("p1"), 101), false, false},
		"same process":                   {openProcess(nodeA, 3, info("p1"), 100), true, true},
		"earlier process":                {openProcess(nodeA, 3, info("p1"), 99), true, true},
		"unknown start time":             {openProcess(nodeA, 3, info("p1"), 0), true, true},
		"another host":                   {openProcess(nodeA, 3, otherHost, 101), true, true},
		"another HTTP port":              {openProcess(nodeA, 3, otherPort, 101), true, true},
		"outdated session ID":            {openProcess(nodeA, 1, info("p1"), 101), true, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.must(raiseTo(store.SessionFormat), openProcess(nodeA, 1, info("p1"), 100),
				register(nodeA, 1, "p1", "t", "c"),
				open(nodeA, 2, "p1"), // A session without a start time keeps the record of whose names it holds.
				openProcess(nodeB, 1, info("p1"), 100), register(nodeB, 1, "p1", "t", "c"))
			w.do(tt.open)
			w.view(func(v *store.View) error {
				a, b := v.Holds(nodeA, id("p1"), "t", ""), v.Holds(nodeB, id("p1"), "t", "")
				if a != tt.heldA || b != tt.heldB {
					t.Errorf("the topic is held by a: %v, by b: %v", a, b)
				}
				if absence, _ := v.Absence("t"); absence.Lost == tt.heldA {
					t.Errorf("absence: %+v", absence)
				}
				return nil
			})
		})
	}
}

func TestOnlyOlderFormatsAdopt(t *testing.T) {
	for format, want := range map[int]bool{store.RetirementFormat: true, store.SessionFormat: false} {
		w := newWorld(t)
		w.must(raiseTo(format), open(nodeA, 1, "p1"), register(nodeA, 1, "p1", "t", ""), open(nodeB, 1, "p1"))
		w.view(func(v *store.View) error {
			if got := v.Holds(nodeB, id("p1"), "t", ""); got != want {
				t.Errorf("format %d: adopted: %v", format, got)
			}
			return nil
		})
	}
}

func TestProcessRowGoesWithItsSession(t *testing.T) {
	count := func(startTime int64) int {
		w := newWorld(t)
		w.must(raiseTo(store.SessionFormat), openProcess(nodeA, 1, info("p1"), startTime), closing(nodeA, 1, "p1"))
		return len(rows(t, w.state))
	}
	if with, without := count(100), count(0); with != without {
		t.Errorf("%d rows are left with a start time, and %d without", with, without)
	}
}

func TestDeletedAfter(t *testing.T) {
	topic, channel := store.Name{Topic: "t"}, store.Name{Topic: "t", Channel: "c"}
	const before, at = 2, 3 // These are the indexes of the last entry before each case, and of its first entry.
	pending := func(c *store.Change) registry.Result {
		return c.DeletePendingChannel(registry.DeletePendingChannel{Topic: "t", Channel: "d"})
	}
	for name, tt := range map[string]struct {
		ops  []op
		name store.Name
		want bool
	}{
		"channel":                    {[]op{deleteChannel("t", "c")}, channel, true},
		"pruned channel":             {[]op{prune("t", "c", before)}, channel, true},
		"channel of a deleted topic": {[]op{deleteTopic("t"), createTopic("t")}, channel, true},
		"topic that was only queued": {[]op{deleteTopic("u")}, store.Name{Topic: "u"}, true},
		"channel that was queued":    {[]op{pending}, store.Name{Topic: "t", Channel: "d"}, true},
		"created again":              {[]op{deleteTopic("t"), createTopic("t")}, topic, false},
		"another channel":            {[]op{deleteChannel("t", "c")}, store.Name{Topic: "t", Channel: "d"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.must(raiseTo(store.SessionFormat), createChannel("t", "c"))
			for _, o := range tt.ops {
				w.do(o)
			}
			w.view(func(v *store.View) error {
				if got, later := v.DeletedAfter(tt.name, before), v.DeletedAfter(tt.name, at); got != tt.want || later {
					t.Errorf("deleted after the entry before: %v, after the deletion: %v", got, later)
				}
				return nil
			})
		})
	}
}

func TestReleasedTopicIsLost(t *testing.T) {
	w := newWorld(t)
	w.must(raiseTo(store.SessionFormat), open(nodeA, 1, "p1"), register(nodeA, 1, "p1", "t", "c"),
		func(c *store.Change) registry.Result { return c.Release(sid(nodeA, 1), id("p1"), "t", "") })
	if got := w.absence(); got != "p1 gone connected LOST" {
		t.Errorf("absence: %s", got)
	}
}

func TestEphemeralTopicKeepsDurableChannels(t *testing.T) {
	const kept, dropped = "kept#ephemeral", "dropped#ephemeral"
	w := newWorld(t)
	w.must(raiseTo(store.SessionFormat), open(nodeA, 1, "p1"), register(nodeA, 1, "p1", kept, "c"),
		register(nodeA, 1, "p1", kept, "e#ephemeral"), register(nodeA, 1, "p1", dropped, "e#ephemeral"),
		closing(nodeA, 1, "p1"))
	w.view(func(v *store.View) error {
		if topics, channels := v.Topics(), v.Channels(kept); !slices.Equal(topics, []string{kept}) ||
			!slices.Equal(channels, []string{"c"}) {
			t.Errorf("topics %v, channels %v", topics, channels)
		}
		if lost := v.LostTopics(); len(lost) > 0 {
			t.Errorf("lost topics: %+v", lost)
		}
		return nil
	})
}

func TestProcessesAreListedEarliestFirst(t *testing.T) {
	t.Parallel()
	earlier, later := info("p1"), info("p1")
	later.Hostname, later.HTTPPort, later.RemoteAddress = "other", 1, "other:50000"
	w := newWorld(t)
	w.must(raiseTo(store.IdentityFormat), openProcess(nodeA, 1, later, 101), openProcess(nodeB, 1, earlier, 100),
		open(nodeC, 1, "p1"))
	got := query(w, func(v *store.View) []store.Process { return v.Processes(id("p1")) })
	expect(t, "processes", got, []store.Process{{NSQD: earlier, StartTime: 100}, {NSQD: later, StartTime: 101}})
}
