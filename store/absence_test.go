package store_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func raiseTo(format int) op {
	return func(c *store.Change) registry.Result { return c.RaiseFormat(format, "test") }
}

// drained starts and finishes a drain.
func drained(host string) op {
	return func(c *store.Change) registry.Result {
		index, _ := c.Applied()
		c.SetDrain(id(host), true)
		return c.FinishDrain(id(host), index)
	}
}

func acknowledgeAt(listedAt uint64) op {
	return func(c *store.Change) registry.Result { return c.Acknowledge("t", listedAt) }
}

func acknowledge(c *store.Change) registry.Result {
	index, _ := c.Applied()
	return c.Acknowledge("t", index-1)
}

func confirmDeletions(c *store.Change) (result registry.Result) {
	for _, d := range c.UnconfirmedDeletions() {
		result = c.ConfirmDeletion(d.Topic, d.UnregisteredAt)
	}
	return result
}

// absence describes the absence of topic t, and checks that LostTopics agrees.
func (w *world) absence() (text string) {
	w.t.Helper()
	w.view(func(v *store.View) error {
		a, absent := v.Absence("t")
		if lost := v.LostTopics(); a.Lost != (len(lost) > 0) {
			w.t.Errorf("the absence is %+v, but the lost topics are %+v", a, lost)
		}
		if !absent {
			return nil
		}
		text = fmt.Sprint(short(a.NSQD), " ", a.State)
		for i, is := range []bool{a.Connected, a.Acknowledged, a.Lost} {
			if is {
				text += []string{" connected", " acknowledged", " LOST"}[i]
			}
		}
		return nil
	})
	return text
}

func TestAbsence(t *testing.T) {
	t.Parallel()
	raise := raiseTo(store.RetirementFormat)
	leaves, returns, deletes := closing(nodeA, 1, "p1"), open(nodeA, 3, "p1"), unregister(nodeA, 1, "p1", "t", "")
	registersAgain, undrained := register(nodeA, 3, "p1", "t", ""), setDrain("p1", false)
	second, secondLeaves := register(nodeA, 2, "p2", "t", ""), closing(nodeA, 2, "p2")
	atOtherPeer := open(nodeB, 1, "p1")
	orphanEnds := func(c *store.Change) registry.Result { return c.EndOrphan(sid(nodeB, 1), id("p1")) }
	for _, test := range []struct {
		name, want string
		ops        []op
	}{
		{"served", "", []op{raise}},
		{"crashed", "p1 gone LOST", []op{raise, leaves}},
		{"crashed, with two peers", "p1 gone LOST", []op{raise, atOtherPeer, leaves, closing(nodeB, 1, "p1")}},
		{"back", "", []op{raise, leaves, returns, registersAgain}},
		{"back without its data", "p1 gone connected LOST", []op{raise, leaves, returns}},
		{"silent", "p1 silent LOST", []op{raise, suspend(nodeA, 1, "p1")}},
		{"tombstoned", "p1 tombstoned connected LOST", []op{raise, tombstone("t", "p1:4151")}},
		{"deleted", "p1 deleted connected", []op{raise, deletes}},
		{"deleted, and stopped later", "p1 deleted", []op{raise, deletes, confirmDeletions, leaves}},
		{"unregistered while stopping", "p1 gone LOST", []op{raise, deletes, leaves}},
		{"only a channel deleted", "", []op{raise, unregister(nodeA, 1, "p1", "t", "c")}},
		{
			"deleted while a peer is down", "p1 deleted connected",
			[]op{raise, atOtherPeer, deletes, orphanEnds},
		},
		{"crashed while a peer is down", "p1 gone LOST", []op{raise, atOtherPeer, leaves, orphanEnds}},
		{
			"crashed with a topic that the orphan lacks", "p1 gone connected LOST",
			[]op{raise, deletes, atOtherPeer, register(nodeA, 1, "p1", "t", ""), leaves},
		},
		{"unregistered while restarting", "p1 gone connected LOST", []op{raise, deletes, leaves, returns}},
		{
			"deleted, used again and crashed", "p2 gone LOST",
			[]op{raise, deletes, confirmDeletions, second, secondLeaves},
		},
		{"drained", "p1 drained connected", []op{raise, drained("p1")}},
		{"drained and stopped", "p1 drained", []op{raise, drained("p1"), leaves}},
		{"drained, and the mark expired", "p1 drained", []op{raise, drained("p1"), leaves, undrained}},
		{"drained and restarted", "p1 drained connected", []op{raise, drained("p1"), leaves, returns, registersAgain}},
		{"undrained and crashed", "p1 gone LOST", []op{raise, drained("p1"), undrained, leaves}},
		{"crashed during its drain", "p1 gone LOST", []op{raise, setDrain("p1", true), leaves}},
		{"the replacement crashed", "p2 gone LOST", []op{raise, drained("p1"), second, secondLeaves}},
		{"the other crashed first", "p2 gone LOST", []op{raise, second, drained("p1"), secondLeaves, leaves}},
		{"new on a drained nsqd", "p2 drained connected LOST", []op{raise, deleteTopic("t"), drained("p2"), second}},
		{"acknowledged", "p1 gone acknowledged", []op{raise, leaves, acknowledge}},
		{"acknowledged and lost again", "p2 gone LOST", []op{raise, leaves, acknowledge, second, secondLeaves}},
		{"deleted in lookupd and created", "", []op{raise, leaves, deleteTopic("t"), createTopic("t")}},
		{"crashed before the upgrade", "p1 gone LOST", []op{leaves, raise}},
		{"deleted before the upgrade", "p1 gone connected LOST", []op{deletes, raise}},
		{"drained before the upgrade", "p1 drained LOST", []op{drained("p1"), raise, leaves}},
		{"old loss acknowledged", "p1 gone acknowledged", []op{leaves, raise, acknowledge}},
		{"old drain acknowledged", "p1 drained acknowledged", []op{drained("p1"), raise, acknowledge, leaves}},
		{"old drain, one peer lost", "p1 drained connected LOST", []op{atOtherPeer, drained("p1"), raise, leaves}},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := newWorld(t)
			w.must(raised, open(nodeA, 1, "p1"), open(nodeA, 2, "p2"), register(nodeA, 1, "p1", "t", "c"))
			w.must(test.ops...)
			if got := w.absence(); got != test.want {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}

func TestLateCommandsDoNotHideANewLoss(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(raiseTo(store.RetirementFormat), open(nodeA, 1, "p1"), register(nodeA, 1, "p1", "t", "c"))
	w.must(unregister(nodeA, 1, "p1", "t", ""))
	first := w.index
	confirm := func(c *store.Change) registry.Result { return c.ConfirmDeletion("t", first) }
	for i, step := range []op{
		closing(nodeA, 1, "p1"),
		open(nodeA, 2, "p1"), register(nodeA, 2, "p1", "t", ""),
		suspend(nodeA, 2, "p1"), resume(nodeA, 2, "p1"), unregister(nodeA, 2, "p1", "t", ""), closing(nodeA, 2, "p1"),
	} {
		w.must(step)
		if w.do(confirm) != registry.ResultUnchanged {
			t.Errorf("step %d: the deletion was confirmed", i)
		}
		if i > 1 && w.do(acknowledgeAt(first)) != registry.ResultUnchanged {
			t.Errorf("step %d: the topic was acknowledged", i)
		}
	}
}

// Peers of the previous release compare their hash with this one's until the format is raised.
func TestEarlierFormatGetsNoNewRows(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(raised, askedBy("10.0.0.1", createChannel("u", "c")), open(nodeB, 1, "p1"), open(nodeB, 2, "p2"),
		register(nodeB, 1, "p1", "t", "c"), register(nodeB, 2, "p2", "v", "c"), drained("p1"),
		unregister(nodeB, 2, "p2", "v", ""), closing(nodeB, 1, "p1"))
	w.must(churn(0, 1100)...)
	var tags []string
	w.view(func(v *store.View) error {
		v.Rows(func(table string, key, _ []byte) {
			if table == "peers" {
				tags = append(tags, string(key[:1]))
			}
		})
		return nil
	})
	if got := strings.Join(slices.Compact(tags), ""); got != "deiln" {
		t.Errorf("the rows have the tags %q", got)
	}
}
