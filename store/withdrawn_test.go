package store_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestWithdrawnTopicShowsOnlyItsChannels(t *testing.T) {
	const topic = "e#ephemeral"
	withdraw := unregister(nodeA, 1, "p1", topic, "")
	drainAndStop := []op{setDrain("p1", true), drained("p1"), closing(nodeA, 1, "p1")}
	for name, tt := range map[string]struct {
		ops   []op
		shown bool
	}{
		"deleted on its nsqd":         {ops: []op{withdraw}},
		"its nsqd has left since":     {ops: slices.Concat([]op{withdraw}, drainAndStop)},
		"its nsqd has crashed":        {ops: []op{closing(nodeA, 1, "p1")}, shown: true},
		"registered again":            {ops: []op{withdraw, register(nodeA, 1, "p1", topic, "")}, shown: true},
		"created again":               {ops: []op{withdraw, createTopic(topic)}, shown: true},
		"a channel has had no nsqd":   {ops: []op{createChannel(topic, "c"), withdraw}, shown: true},
		"that channel is then pruned": {ops: []op{createChannel(topic, "c"), withdraw, prune(topic, "c", 99)}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.must(raiseTo(store.IdentityFormat), open(nodeA, 1, "p1"),
				register(nodeA, 1, "p1", topic, "a"), register(nodeA, 1, "p1", topic, "b"))
			wasShown := true
			for _, o := range tt.ops {
				w.do(o)
				w.view(func(v *store.View) error {
					if v.ShowsTopic(topic) != wasShown && !v.LookupChangedAfter(topic, w.index-1) {
						t.Errorf("entry %d leaves a cached lookup valid", w.index)
					}
					wasShown = v.ShowsTopic(topic)
					return nil
				})
			}
			for _, w := range []*world{w, w.restored()} {
				w.view(func(v *store.View) error {
					_, found := v.Topic(topic)
					expect(t, "Topic", found, tt.shown)
					expect(t, "Topics", slices.Contains(v.Topics(), topic), tt.shown)
					expect(t, "WithdrawnTopics", slices.Contains(slices.Collect(v.WithdrawnTopics()), topic), !tt.shown)
					expect(t, "counted", v.Counts().Topics+v.Counts().Channels > 0, tt.shown)
					expect(t, "Channels", v.Channels(topic)[:2], "[a b]")
					expect(t, "LostTopics", v.LostTopics(), []registry.LostTopics{})
					return nil
				})
			}
		})
	}
}

// A program that mirrors the registry from its events must see a withdrawn topic go, and return with its channels.
func TestEventsFollowWithdrawnTopics(t *testing.T) {
	t.Parallel()
	returns := 0
	for seed := range 10 {
		w, log := newWorld(t), newRandomLog(seed)
		log.topics = []string{"e#ephemeral"}
		log.commands[store.RepairFormat] = strings.Fields("register register register topic unregister release " +
			"withdraw withdraw createTopic createChannel deleteTopic deleteChannel prune confirmDeletion")
		log.hosts = []string{"p1", "p2"}
		w.must(raiseTo(store.RepairFormat), open(nodeA, 1, "p1"), open(nodeA, 1, "p2"))
		known := query(w, lookupsOf)
		followed, wasWithdrawn := 0, false
		w.doAll(log.entries(w, 500, func(c *store.Change, _ registry.Result) {
			c.EndCommand()
			events := c.Events()[followed:]
			followed += len(events)
			if err := known.follow(events); err != nil || !maps.EqualFunc(known, lookupsOf(c.View), maps.Equal) {
				t.Fatalf("seed %d: %+v give %v and the error %v, want %v", seed, events, known, err, lookupsOf(c.View))
			}
			if wasWithdrawn && c.ShowsTopic(log.topics[0]) {
				returns++
			}
			wasWithdrawn = len(slices.Collect(c.WithdrawnTopics())) > 0
		})...)
	}
	if returns < 20 {
		t.Errorf("only %d topics have returned", returns)
	}
}
