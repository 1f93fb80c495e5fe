package store_test

import (
	"strings"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	changed   = registry.ResultChanged
	unchanged = registry.ResultUnchanged
	notOpen   = registry.ResultSessionNotOpen
	notFound  = registry.ResultChannelNotFound
)

// step is an op and what it must answer.
type step struct {
	op     op
	result registry.Result
}

// TestCommands holds the table of commands of the design. Steps are log entries 1, 2, ...
func TestCommands(t *testing.T) {
	for _, test := range []struct {
		name  string
		steps []step
		want  string
	}{{
		name: "register brings topic and channel",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t", "c"), changed},
			{register(nodeA, 1, "p1", "t", "c"), unchanged},
			{register(nodeA, 1, "p1", "t", ""), unchanged},
			{register(nodeA, 1, "p1", "u", ""), changed},
		},
		want: `
			t [c] shows [p1]
			u [] shows [p1]
			t p1 by a
			t/c p1 by a
			u p1 by a
			session p1 a/1`,
	}, {
		name: "R12 register needs the open session",
		steps: []step{
			{register(nodeA, 1, "p1", "t", ""), notOpen},
			{open(nodeA, 1, "p1"), changed},
			{register(nodeA, 2, "p1", "t", ""), notOpen},
			{register(nodeB, 1, "p1", "t", ""), notOpen},
			{register(nodeA, 1, "p2", "t", ""), notOpen},
			{unregister(nodeA, 2, "p1", "t", ""), notOpen},
			{closing(nodeA, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t", ""), notOpen},
		},
	}, {
		name: "a producer is the union of its peers",
		steps: []step{
			{open(nodeB, 1, "p1"), changed},
			{open(nodeA, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t", "c"), changed},
			{register(nodeB, 1, "p1", "t", "d"), changed},
			{register(nodeB, 1, "p1", "t", "c"), changed},
			{unregister(nodeA, 1, "p1", "t", "c"), changed},
		},
		want: `
			t [c d] shows [p1]
			t p1 by a b
			t/c p1 by b
			t/d p1 by b
			session p1 a/1
			session p1 b/1`,
	}, {
		name: "the end of a session takes its peer off everything",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{open(nodeB, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t", "c"), changed},
			{register(nodeB, 1, "p1", "t", ""), changed},
			{closing(nodeA, 1, "p1"), changed},
			{closing(nodeA, 1, "p1"), unchanged},
		},
		want: `
			t [c] shows [p1]
			t p1 by b
			session p1 b/1`,
	}, {
		name: "the last session takes the producer along",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t", "c"), changed},
			{closing(nodeA, 1, "p1"), changed},
		},
		want: `t [c] shows []`,
	}, {
		name: "a newer session replaces, what is held stays",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t", ""), changed},
			{open(nodeA, 2, "p1"), changed},
			{register(nodeA, 1, "p1", "u", ""), notOpen},
			{closing(nodeA, 1, "p1"), unchanged},
			{open(nodeA, 1, "p1"), notOpen},
			{register(nodeA, 2, "p1", "t", "c"), changed},
		},
		want: `
			t [c] shows [p1]
			t p1 by a
			t/c p1 by a
			session p1 a/2`,
	}, {
		name: "a new session adopts what other peers hold",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{open(nodeA, 2, "p2"), changed},
			{register(nodeA, 1, "p1", "t", "c"), changed},
			{register(nodeA, 2, "p2", "u", ""), changed},
			{tombstone("t", "p1:4151"), changed},
			{open(nodeB, 1, "p1"), changed},
			{register(nodeB, 1, "p1", "t", "c"), unchanged},
			{register(nodeA, 1, "p1", "t", "d"), changed},
			{open(nodeB, 1, "p1"), unchanged}, // the same one: nothing to adopt
			{register(nodeA, 1, "p1", "v", ""), changed},
			{suspend(nodeA, 1, "p1"), changed},
			{open(nodeC, 1, "p1"), changed},
		},
		want: `
			t [c d] shows []
			u [] shows [p2]
			v [] shows [p1]
			t p1 by a b c tombstone 5
			t/c p1 by a b c
			t/d p1 by a c
			u p2 by a
			v p1 by a c
			session p1 a/1 suspended
			session p1 b/1
			session p1 c/1
			session p2 a/2`,
	}, {
		name: "a session that replaces another adopts too",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{open(nodeB, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t", ""), changed},
			{register(nodeB, 1, "p1", "u", ""), changed},
			{open(nodeB, 2, "p1"), changed},
		},
		want: `
			t [] shows [p1]
			u [] shows [p1]
			t p1 by a b
			u p1 by b
			session p1 a/1
			session p1 b/2`,
	}, {
		name: "closing a session that never opened ends the one before",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t", ""), changed},
			{closing(nodeA, 2, "p1"), changed},
		},
		want: `t [] shows []`,
	}, {
		name: "opening again changes the info alone",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{open(nodeA, 1, "p1"), unchanged},
			{func(c *store.Change) registry.Result {
				other := info("p1")
				other.Version = "1.4.0"
				return c.OpenSession(sid(nodeA, 1), other)
			}, changed},
		},
		want: `session p1 a/1`,
	}, {
		name: "suspended sessions hide what they alone hold",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{open(nodeB, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t", ""), changed},
			{register(nodeA, 1, "p1", "u", ""), changed},
			{suspend(nodeA, 1, "p1"), changed},
			{suspend(nodeA, 1, "p1"), unchanged},
			{suspend(nodeA, 2, "p1"), notOpen},
			{register(nodeB, 1, "p1", "t", ""), changed},
		},
		want: `
			t [] shows [p1]
			u [] shows []
			t p1 by a b
			u p1 by a
			session p1 a/1 suspended
			session p1 b/1`,
	}, {
		name: "a suspended session resumes",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t", ""), changed},
			{suspend(nodeA, 1, "p1"), changed},
			{resume(nodeA, 1, "p1"), changed},
			{resume(nodeA, 1, "p1"), unchanged},
			{resume(nodeB, 1, "p1"), notOpen},
		},
		want: `
			t [] shows [p1]
			t p1 by a
			session p1 a/1`,
	}, {
		name: "what shows by one peer is told when that one lets go",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{open(nodeB, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t", ""), changed},
			{register(nodeB, 1, "p1", "t", ""), changed},
			{suspend(nodeA, 1, "p1"), changed},
			{unregister(nodeB, 1, "p1", "t", ""), changed},
		},
		want: `
			t [] shows []
			t p1 by a
			session p1 a/1 suspended
			session p1 b/1`,
	}, {
		name: "unregister of a channel keeps topic and name",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t", "c"), changed},
			{unregister(nodeA, 1, "p1", "t", "c"), changed},
			{unregister(nodeA, 1, "p1", "t", "c"), unchanged},
			{unregister(nodeA, 1, "p1", "x", "c"), unchanged},
			{unregister(nodeA, 1, "p1", "x", ""), unchanged},
		},
		want: `
			t [c] shows [p1]
			t p1 by a
			session p1 a/1`,
	}, {
		name: "unregister of a topic lets go of its channels, no others",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{open(nodeB, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t", "c"), changed},
			{register(nodeA, 1, "p1", "t", "d"), changed},
			{register(nodeA, 1, "p1", "t.", "c"), changed},
			{register(nodeB, 1, "p1", "t", "d"), changed},
			{unregister(nodeA, 1, "p1", "t", ""), changed},
		},
		want: `
			t [c d] shows [p1]
			t. [c] shows [p1]
			t p1 by b
			t/d p1 by b
			t. p1 by a
			t./c p1 by a
			session p1 a/1
			session p1 b/1`,
	}, {
		name: "an ephemeral channel goes with its last holder",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{open(nodeA, 2, "p2"), changed},
			{register(nodeA, 1, "p1", "t", "c#ephemeral"), changed},
			{register(nodeA, 2, "p2", "t", "c#ephemeral"), changed},
			{unregister(nodeA, 1, "p1", "t", "c#ephemeral"), changed},
			{closing(nodeA, 2, "p2"), changed},
		},
		want: `
			t [] shows [p1]
			t p1 by a
			session p1 a/1`,
	}, {
		name: "an ephemeral channel goes with an unregistered topic",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t", "c#ephemeral"), changed},
			{register(nodeA, 1, "p1", "t", "d"), changed},
			{unregister(nodeA, 1, "p1", "t", ""), changed},
		},
		want: `
			t [d] shows []
			session p1 a/1`,
	}, {
		name: "an ephemeral topic takes its channels along",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t#ephemeral", "c"), changed},
			{createChannel("t#ephemeral", "d"), changed},
			{unregister(nodeA, 1, "p1", "t#ephemeral", "c"), changed},
			{closing(nodeA, 1, "p1"), changed},
		},
	}, {
		name: "an ephemeral topic that another holds stays",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{open(nodeB, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t#ephemeral", ""), changed},
			{register(nodeB, 1, "p1", "t#ephemeral", ""), changed},
			{unregister(nodeA, 1, "p1", "t#ephemeral", ""), changed},
		},
		want: `
			t#ephemeral [] shows [p1]
			t#ephemeral p1 by b
			session p1 a/1
			session p1 b/1`,
	}, {
		name: "ephemeral names made by HTTP stay until named or left",
		steps: []step{
			{createChannel("t#ephemeral", "c#ephemeral"), changed},
			{createChannel("u", "c#ephemeral"), changed},
			{createChannel("u", "d#ephemeral"), changed},
			{open(nodeA, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "u", ""), changed},
			{unregister(nodeA, 1, "p1", "u", ""), changed},
			{unregister(nodeA, 1, "p1", "u", "d#ephemeral"), changed},
		},
		want: `
			t#ephemeral [c#ephemeral] shows []
			u [c#ephemeral] shows []
			session p1 a/1`,
	}, {
		name: "create and delete by HTTP",
		steps: []step{
			{createTopic("t"), changed},
			{createTopic("t"), unchanged},
			{createChannel("t", "c"), changed},
			{createChannel("t", "c"), unchanged},
			{createChannel("u", "c"), changed},
			{deleteChannel("t", "x"), notFound},
			{deleteChannel("x", "c"), notFound},
			{deleteChannel("t", "*"), notFound},
			{deleteTopic("x"), unchanged},
			{deleteTopic("*"), unchanged},
			{deleteChannel("t", "c"), changed},
			{deleteTopic("u"), changed},
		},
		want: `t [] shows []`,
	}, {
		name: "deletes take registrations along, those of other names stay",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t", "c"), changed},
			{register(nodeA, 1, "p1", "t", "cc"), changed},
			{register(nodeA, 1, "p1", "tt", "c"), changed},
			{register(nodeA, 1, "p1", "u", "c"), changed},
			{tombstone("t", "p1:4151"), changed},
			{deleteTopic("t"), changed},
			{deleteChannel("u", "c"), changed},
			{register(nodeA, 1, "p1", "u", "c"), changed},
			{deleteChannel("u", "c"), changed},
		},
		want: `
			tt [c] shows [p1]
			u [] shows [p1]
			tt p1 by a
			tt/c p1 by a
			u p1 by a
			session p1 a/1`,
	}, {
		name: "a tombstone hides one producer from one topic",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{open(nodeA, 2, "p2"), changed},
			{register(nodeA, 1, "p1", "t", "c"), changed},
			{register(nodeA, 2, "p2", "t", ""), changed},
			{register(nodeA, 1, "p1", "u", ""), changed},
			{tombstone("t", "p1:4151"), changed},
			{tombstone("t", "p1:4150"), unchanged},
			{tombstone("x", "p1:4151"), unchanged},
			{tombstone("*", "p1:4151"), unchanged},
			{register(nodeA, 1, "p1", "t", ""), unchanged},
		},
		want: `
			t [c] shows [p2]
			u [] shows [p1]
			t p1 by a tombstone 6
			t p2 by a
			t/c p1 by a
			u p1 by a
			session p1 a/1
			session p2 a/2`,
	}, {
		name: "a tombstone ends by the index that set it",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t", ""), changed},
			{endTombstone("t", "p1", 0), unchanged},
			{tombstone("t", "p1:4151"), changed},
			{tombstone("t", "p1:4151"), changed},
			{endTombstone("t", "p1", 4), unchanged},
			{endTombstone("t", "p1", 5), changed},
			{endTombstone("t", "p1", 5), unchanged},
		},
		want: `
			t [] shows [p1]
			t p1 by a
			session p1 a/1`,
	}, {
		name: "a tombstone goes with the last holder, not before",
		steps: []step{
			{open(nodeA, 1, "p1"), changed},
			{open(nodeB, 1, "p1"), changed},
			{register(nodeA, 1, "p1", "t", ""), changed},
			{register(nodeB, 1, "p1", "t", ""), changed},
			{register(nodeA, 1, "p1", "u", ""), changed},
			{tombstone("t", "p1:4151"), changed},
			{tombstone("u", "p1:4151"), changed},
			{unregister(nodeA, 1, "p1", "t", ""), changed},
			{unregister(nodeA, 1, "p1", "u", ""), changed},
			{register(nodeA, 1, "p1", "u", ""), changed},
		},
		want: `
			t [] shows []
			u [] shows [p1]
			t p1 by b tombstone 6
			u p1 by a
			session p1 a/1
			session p1 b/1`,
	}} {
		t.Run(test.name, func(t *testing.T) {
			w := newWorld(t)
			for i, s := range test.steps {
				result := w.do(s.op)
				if result != s.result {
					t.Errorf("step %d: result %d, want %d", i+1, result, s.result)
				}
			}
			if got, want := w.dump(), unindent(test.want); got != want {
				t.Errorf("state:\n%s\nwant:\n%s", got, want)
			}
		})
	}
}

// Two nsqds can announce the same HTTP address, and one entry can hold the same tombstone twice.
func TestTombstoneHidesEveryNSQDOfItsNode(t *testing.T) {
	twin := info("p1")
	twin.TCPPort++
	w := newWorld(t)
	w.must(open(nodeA, 1, "p1"), openProcess(nodeA, 2, twin, 0), register(nodeA, 1, "p1", "t", ""))
	w.must(func(c *store.Change) registry.Result {
		c.Tombstone("t", "p1:4151")
		expect(t, "the same tombstone again", c.Tombstone("t", "p1:4151"), unchanged)
		c.Register(sid(nodeA, 2), twin.ID(), "t", "")
		return c.Tombstone("t", "p1:4151")
	})
	expect(t, "tombstones", len(query(w, (*store.View).Tombstones)), 2)
}

func unindent(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return strings.Join(lines, "\n")
}
