package longpoll

import (
	"testing"
	"testing/synctest"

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
					n.Wait(t.Context(), pastEvents{events: events.before}, Filter{"t", 5, true})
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
