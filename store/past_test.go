package store_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const minute = int64(60_000)

func raised(c *store.Change) registry.Result { return c.RaiseFormat(store.PastFormat, "test") }

func (w *world) past() (all []string) {
	w.view(func(v *store.View) error {
		for _, p := range v.Past() {
			all = append(all, fmt.Sprintf("%d-%d %s x%d %s %s by %s of %s", p.Began/minute, p.Ended/minute, p.Kind, p.Count, path(p.Topic, p.Channel), short(p.Producer), p.By, p.Origin.Name()))
		}
		return nil
	})
	return all
}

// TestPast: the state remembers who did what and when. What an nsqd declares one by one is one line.
func TestPast(t *testing.T) {
	w := newWorld(t)
	w.must(createTopic("before"), raised)
	w.at = minute
	w.must(open(nodeA, 1, "p1"))
	for i := range 30 {
		w.must(register(nodeA, 1, "p1", topicName(i), "c"))
	}
	w.at = 5 * minute
	w.must(register(nodeA, 1, "p1", topicName(30), ""))
	w.must(askedBy("10.0.0.1", deleteTopic(topicName(1))), askedBy("10.0.0.2", deleteTopic(topicName(2))),
		askedBy("10.0.0.2", deleteTopic(topicName(3))), closing(nodeA, 1, "p1"))
	want := []string{
		"5-5 nsqd_removed x1  p1 by  of a",
		"5-5 topic_deleted x1 " + topicName(3) + "  by 10.0.0.2 of a",
		"5-5 topic_deleted x1 " + topicName(2) + "  by 10.0.0.2 of a",
		"5-5 topic_deleted x1 " + topicName(1) + "  by 10.0.0.1 of a",
		"5-5 topic_created x1 " + topicName(30) + " p1 by  of a",
		"1-1 channel_created x30 " + topicName(0) + "/c p1 by  of a",
		"1-1 topic_created x30 " + topicName(0) + " p1 by  of a",
		"1-1 nsqd_added x1  p1 by  of a",
	}
	if diff := cmp.Diff(want, w.past()); diff != "" {
		t.Error(diff)
	}
}

// TestPastOfManyNSQDs: nsqds that come in one entry have a row each, up to a limit.
func TestPastOfManyNSQDs(t *testing.T) {
	w := newWorld(t)
	w.must(raised)
	w.must(func(c *store.Change) (result registry.Result) {
		for i := range 25 {
			result = open(nodeA, uint64(i+1), fmt.Sprintf("p%d", i))(c)
		}
		return result
	})
	past := w.past()
	if len(past) != 21 || past[20] != "0-0 nsqd_added x1  p0 by  of a" || past[0] != "0-0 nsqd_added x5   by  of a" {
		t.Errorf("%q", past)
	}
}

// TestPastIsBounded: the oldest rows go.
func TestPastIsBounded(t *testing.T) {
	w := newWorld(t)
	w.must(raised)
	for i := range 1100 {
		w.at += 2 * minute
		w.must(createTopic(topicName(i)))
	}
	if all := w.past(); len(all) != 1000 || all[999] != fmt.Sprintf("202-202 topic_created x1 %s  by  of a", topicName(100)) {
		t.Errorf("%d, the last is %s", len(all), all[len(all)-1])
	}
}

// TestLostTopics: a topic is lost while lookups return no nsqd of it, for whatever reason, but not if it
// never had one.
func TestLostTopics(t *testing.T) {
	w := newWorld(t)
	w.must(raised)
	w.at = minute
	lost := func() (all []string) {
		w.view(func(v *store.View) error {
			for _, l := range v.LostTopics() {
				all = append(all, fmt.Sprintf("%s: %v is %s since %d", short(l.NSQD), l.First, l.State, l.At/minute))
			}
			return nil
		})
		return all
	}
	wantLost := func(what string, want ...string) {
		t.Helper()
		if diff := cmp.Diff(want, lost()); diff != "" {
			t.Errorf("%s: %s", what, diff)
		}
	}
	w.must(func(c *store.Change) registry.Result { return c.CreateChannel("never", "c") })
	w.must(open(nodeA, 1, "p1"), open(nodeA, 2, "p2"), register(nodeA, 1, "p1", "t", "c"), register(nodeA, 1, "p1", "u", ""), register(nodeA, 2, "p2", "u", ""))
	wantLost("all is well")
	w.must(suspend(nodeA, 1, "p1"))
	wantLost("one is silent", "p1: [t] is silent since 0")
	w.must(resume(nodeA, 1, "p1"))
	w.at = 3 * minute
	w.must(closing(nodeA, 1, "p1"))
	wantLost("one has left", "p1: [t] is gone since 3")
	w.must(closing(nodeA, 2, "p2"))
	wantLost("both have left", "p1: [t] is gone since 3", "p2: [u] is gone since 3")
	w.must(open(nodeB, 1, "p1"), register(nodeB, 1, "p1", "t", ""))
	wantLost("one is back", "p2: [u] is gone since 3")
	w.must(func(c *store.Change) registry.Result { return c.DeleteTopic("u") })
	wantLost("the topic is deleted")
	w.must(createTopic("u"))
	wantLost("it is a new one")
}

func TestDepartureIsKnownOnlyWithoutAnNSQD(t *testing.T) {
	w := newWorld(t)
	departure := func(v *store.View) string { return fmt.Sprint(v.Departure("t")) }
	w.at = minute
	w.must(raised, open(nodeA, 1, "p1"), register(nodeA, 1, "p1", "t", ""), closing(nodeA, 1, "p1"))
	expect(t, "after the nsqd has left", query(w, departure), "{p1:4150 4 60000} true")
	w.must(open(nodeA, 1, "p2"), register(nodeA, 1, "p2", "t", ""))
	expect(t, "with another nsqd", query(w, departure), "{ 0 0} false")
}

func TestLostTopicsAreGroupedLargestFirst(t *testing.T) {
	w := newWorld(t)
	w.must(raised)
	for host, topics := range map[string]string{"p1": "e", "p2": "a b c d", "p3": "f"} {
		w.must(open(nodeA, 1, host))
		for topic := range strings.FieldsSeq(topics) {
			w.must(register(nodeA, 1, host, topic, ""))
		}
		w.must(closing(nodeA, 1, host))
	}
	expect(t, "lost topics", query(w, (*store.View).LostTopics), []registry.LostTopics{
		{NSQD: id("p2"), State: registry.IsGone, Topics: 4, First: []string{"a", "b", "c"}},
		{NSQD: id("p1"), State: registry.IsGone, Topics: 1, First: []string{"e"}},
		{NSQD: id("p3"), State: registry.IsGone, Topics: 1, First: []string{"f"}},
	})
}

// Changes share a row if they are less than a minute apart. A peer's clock may be wrong in either direction.
func TestPastMergesOnlyRecentChanges(t *testing.T) {
	for _, tt := range []struct {
		later   int64
		between int // between is the number of other rows between the two changes.
		merged  bool
	}{
		{minute - 1, 0, true},
		{minute, 0, false},
		{-minute + 1, 0, true},
		{-minute, 0, false},
		{0, 3, true},
		{0, 4, false},
	} {
		w := newWorld(t)
		w.at = 5 * minute
		w.must(raised, createTopic("t"))
		for i := range tt.between {
			w.must(open(nodeA, 1, fmt.Sprint("p", i)))
		}
		w.at += tt.later
		w.must(createTopic("u"))
		if past := w.past(); (len(past) == tt.between+1) != tt.merged {
			t.Errorf("%+v: %q", tt, past)
		}
	}
}

// churn adds count rows to the history, for nsqds that come and go.
func churn(first, count int) (ops []op) {
	for i := first; i < first+count/2; i++ {
		host := fmt.Sprint("spot", i)
		ops = append(ops, open(nodeA, uint64(i+1), host), closing(nodeA, uint64(i+1), host))
	}
	return ops
}

func askedBy(address string, do op) op {
	return func(c *store.Change) registry.Result {
		c.By = address
		defer func() { c.By = "" }()
		return do(c)
	}
}

func TestChurnDoesNotEvictOperatorsChanges(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.at = minute
	w.must(raised, createTopic("billing"))
	w.at = 2 * minute
	w.must(askedBy("10.0.0.1", deleteTopic("billing")), raiseTo(store.RetirementFormat))
	w.at = 3 * minute
	w.doAll(churn(0, 1200)...)
	if past := w.past(); len(past) != 1001 || past[1000] != "2-2 topic_deleted x1 billing  by 10.0.0.1 of a" {
		t.Errorf("%d rows, the oldest is %q", len(past), past[len(past)-1])
	}
	w.view(func(v *store.View) error {
		if all, people := v.PastReach(); all != 3*minute || people != minute {
			t.Errorf("the history reaches back to %d, and for people to %d", all, people)
		}
		return nil
	})
}

// Peers group entries into transactions differently. That must not matter, even if one transaction empties pages.
func TestArchiveIsBoundedAndIndependentOfTransactions(t *testing.T) {
	t.Parallel()
	ops := []op{raiseTo(store.RetirementFormat), open(nodeA, 1, "p1")}
	for i := range 2600 {
		ops = append(ops, askedBy("10.0.0.1", setDrain("p1", i%2 == 0)))
	}
	var hashes []uint64
	for _, size := range []int{3, 700} {
		w := newWorld(t)
		for part := range slices.Chunk(ops, size) {
			err := w.state.Update(func(c *store.Change) error {
				for _, o := range part {
					w.index++
					c.Entry(w.index, 1, nodeA, int64(w.index))
					o(c)
					c.EndEntry()
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		w.view(func(v *store.View) error {
			hashes = append(hashes, v.Hash())
			if _, people := v.PastReach(); len(v.Past()) != 2000 || people != 603 {
				t.Errorf("%d rows that reach back to %d", len(v.Past()), people)
			}
			return nil
		})
	}
	if hashes[0] != hashes[1] {
		t.Errorf("the states differ: %x", hashes)
	}
}
