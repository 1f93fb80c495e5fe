package fsm_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// topics applies n entries that create a topic each: one event.
func (m *machine) topics(n int) {
	m.t.Helper()
	for range n {
		m.apply(batch(nodeA, m.index+1, registry.CreateTopic{Topic: fmt.Sprint("t", m.index)}))
	}
}

func TestFeed(t *testing.T) {
	m := newMachine(t)
	m.apply(batch(nodeA, 1, registry.CreateChannel{Topic: "t", Channel: "c"}, registry.CreateTopic{Topic: "t"}))
	m.apply(fsm.Batch{Commands: []registry.Command{registry.Noop{}}})
	m.apply(batch(nodeB, 1, registry.DeleteChannel{Topic: "t", Channel: "c"}, registry.DeleteTopic{Topic: "t"}))
	want := []registry.Event{
		{Index: 1, Kind: registry.TopicCreated, Topic: "t", Origin: nodeA},
		{Index: 1, Kind: registry.ChannelCreated, Topic: "t", Channel: "c", Origin: nodeA},
		{Index: 3, Kind: registry.ChannelDeleted, Topic: "t", Channel: "c", Origin: nodeB},
		{Index: 3, Kind: registry.TopicDeleted, Topic: "t", Origin: nodeB},
	}
	for index, from := range map[uint64]int{0: 0, 1: 2, 2: 2, 3: 4, 99: 4} {
		got, last, ok := m.Feed().Since(index)
		if diff := cmp.Diff(want[from:], got); diff != "" || !ok || last != max(index, 3) {
			t.Errorf("since %d: ok %v, last %d\n%s", index, ok, last, diff)
		}
	}
}

func TestFeedWait(t *testing.T) {
	m := newMachine(t)
	m.topics(2)
	if err := m.Feed().Wait(t.Context(), 1); err != nil {
		t.Error(err)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := m.Feed().Wait(canceled, 2); !errors.Is(err, context.Canceled) {
		t.Errorf("canceled: %v", err)
	}
	woken := make(chan error, 2)
	for range 2 {
		go func() { woken <- m.Feed().Wait(t.Context(), 2) }()
	}
	m.topics(1)
	for range 2 {
		if err := <-woken; err != nil {
			t.Error(err)
		}
	}
}

// TestFeedForgets: what it has is whole, and what it lacks it says.
func TestFeedForgets(t *testing.T) {
	m := newMachine(t)
	const perEntry, entries = 500, 3 * fsm.FeedLength / 500
	for i := range uint64(entries) {
		b := batch(nodeA, i+1)
		for j := range perEntry {
			b.Commands = append(b.Commands, registry.CreateTopic{Topic: fmt.Sprintf("t%d-%d", i, j)})
		}
		m.apply(b)
		forgotten := false
		for index := i + 1; ; index-- {
			got, _, ok := m.Feed().Since(index)
			if ok && (forgotten || uint64(len(got)) != (i+1-index)*perEntry) {
				t.Fatalf("after %d entries, since %d: %d events", i+1, index, len(got))
			}
			if !ok && (i+1-index)*perEntry <= fsm.FeedLength {
				t.Fatalf("after %d entries it forgot what came since %d", i+1, index)
			}
			forgotten = forgotten || !ok
			if index == 0 {
				break
			}
		}
		if forgotten != (i+1 > 2*fsm.FeedLength/perEntry) {
			t.Fatalf("after %d entries, forgotten: %v", i+1, forgotten)
		}
	}
}

// A transaction notes only so many events. A follower must not take a part of them for all.
func TestFeedStartsAnewIfEventsMayBeLost(t *testing.T) {
	for events, complete := range map[int]bool{store.MaxEvents - 1: true, store.MaxEvents: false} {
		m, b := newMachine(t), batch(nodeA, 1)
		for i := range events {
			b.Commands = append(b.Commands, registry.SetDrain{Producer: "p:1", On: i%2 == 0})
		}
		m.apply(b)
		if got, last, ok := m.Feed().Since(0); ok != complete || ok && len(got) != events || last != 1 {
			t.Errorf("%d events: the feed has %d up to index %d, ok %v", events, len(got), last, ok)
		}
	}
}

func TestFeedStartsAnewAfterRestore(t *testing.T) {
	m, source := newMachine(t), newMachine(t)
	m.topics(3)
	source.topics(8)
	woken := make(chan error, 1)
	go func() { woken <- m.Feed().Wait(t.Context(), 3) }()
	if err := m.restore(source.snapshot()); err != nil {
		t.Fatal(err)
	}
	if err := <-woken; err != nil {
		t.Error(err)
	}
	for _, index := range []uint64{0, 3, 7} {
		if _, last, ok := m.Feed().Since(index); ok || last != 8 {
			t.Errorf("knows what changed since %d; last %d", index, last)
		}
	}
	m.index = 8
	m.topics(1)
	if got, _, ok := m.Feed().Since(8); !ok || len(got) != 1 || got[0].Index != 9 {
		t.Errorf("since 8: %v, %v", got, ok)
	}
}
