package longpoll

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
)

// pastEvents is a feed whose events all happened before the long poll began.
type pastEvents struct {
	Feed
	events []registry.Event
}

func (p pastEvents) Since(uint64) ([]registry.Event, uint64, bool) { return p.events, 0, true }

func TestOnlyUnseenMatchingEventsEndALongPoll(t *testing.T) {
	for event, wakes := range map[registry.Event]bool{
		{Index: 6, Kind: registry.ProducerAdded, Topic: "t"}:  true,
		{Index: 5, Kind: registry.ProducerAdded, Topic: "t"}:  false,
		{Index: 6, Kind: registry.ProducerAdded, Topic: "u"}:  false,
		{Index: 6, Kind: registry.ChannelDeleted, Topic: "t"}: false,
		{Index: 6, Kind: registry.NSQDAddressed}:              true,
		{Index: 5, Kind: registry.NSQDAddressed}:              false,
	} {
		one := []registry.Event{event}
		for _, events := range []struct{ before, during []registry.Event }{{before: one}, {during: one}} {
			synctest.Test(t, func(t *testing.T) {
				var n Notifier
				done := make(chan bool, 1)
				go func() {
					filter := Filter{Topic: "t", After: 5, OnlyNewProducers: true}
					n.Wait(t.Context(), pastEvents{events: events.before}, filter)
					done <- true
				}()
				synctest.Wait()
				n.dispatch(events.during)
				synctest.Wait()
				if woke := len(done) > 0; woke != wakes {
					t.Errorf("%+v: woke %t", events, woke)
				}
				n.WakeAll()
				if <-done; len(n.byTopic) > 0 {
					t.Error("the poll is still registered")
				}
			})
		}
	}
}

func TestWakeUpsArePacedByTheirCost(t *testing.T) {
	added := []registry.Event{{Index: 1, Kind: registry.ProducerAdded, Topic: "t"}}
	for name, test := range map[string]struct {
		polls, size int
		pause       time.Duration
	}{
		"a few responses": {polls: 4, size: responseRate / 16, pause: 250 * time.Millisecond},
		"many responses":  {polls: 100, size: responseRate / 16, pause: maxPause},
		"exempt polls":    {polls: 100},
	} {
		synctest.Test(t, func(t *testing.T) {
			var n Notifier
			filter, start := Filter{Topic: "t", ResponseSize: test.size}, time.Now()
			var polls sync.WaitGroup
			for range test.polls {
				polls.Go(func() { n.Wait(t.Context(), pastEvents{}, filter) })
			}
			synctest.Wait()
			n.dispatch(added)
			polls.Wait()
			if delay := time.Since(start); delay != 0 {
				t.Errorf("%s: the first change was delayed by %v", name, delay)
			}

			other := []registry.Event{{Index: 1, Kind: registry.ProducerAdded, Topic: "u"}}
			n.Wait(t.Context(), pastEvents{events: other}, Filter{Topic: "u", ResponseSize: 1})
			if delay := time.Since(start); delay != 0 {
				t.Errorf("%s: another topic was delayed by %v", name, delay)
			}

			// This client returns to find that the topic has changed again.
			n.Wait(t.Context(), pastEvents{events: added}, filter)
			if delay := time.Since(start); delay != test.pause {
				t.Errorf("%s: the second change was delayed by %v, want %v", name, delay, test.pause)
			}
			time.Sleep(2 * maxPause)
			n.mu.Lock()
			defer n.mu.Unlock()
			if len(n.byTopic) > 0 {
				t.Errorf("%s: idle topics are kept", name)
			}
		})
	}
}
