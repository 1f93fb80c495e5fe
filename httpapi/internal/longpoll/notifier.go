// Package longpoll lets HTTP requests wait for changes to the registry.
package longpoll

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/lookupd/lookupd/registry"
)

// wakeInterval is the minimum time between two rounds of wake-ups. It batches the changes of a starting nsqd, which
// registers its topics and channels one by one.
const wakeInterval = 25 * time.Millisecond

// Feed is the stream of applied changes. fsm.Feed implements and documents it.
type Feed interface {
	Wait(ctx context.Context, after uint64) error
	Since(index uint64) (events []registry.Event, last uint64, ok bool)
}

// Filter selects the changes that end a long poll.
type Filter struct {
	Topic            string // An empty Topic selects changes to the nsqds themselves.
	After            uint64 // After is the last log index that the client has seen.
	OnlyNewProducers bool
}

func (f Filter) matches(e registry.Event) bool {
	onTopic := e.Topic == f.Topic && (!f.OnlyNewProducers || e.Kind == registry.ProducerAdded)
	return e.Index > f.After && (onTopic || e.Kind == registry.NSQDAddressed)
}

// Notifier wakes long polls. The zero value is ready for concurrent use. Run and Wait must be given the same feed.
type Notifier struct {
	mu      sync.Mutex
	byTopic map[string]map[*Filter]context.CancelFunc
}

// Run wakes the long polls that match new events, until ctx is done.
func (n *Notifier) Run(ctx context.Context, feed Feed) {
	for seen := uint64(0); feed.Wait(ctx, seen) == nil; {
		events, last, complete := feed.Since(seen)
		seen = last
		if complete {
			n.dispatch(events)
		} else {
			n.WakeAll()
		}
		select {
		case <-ctx.Done():
		case <-time.After(wakeInterval):
		}
	}
}

func (n *Notifier) dispatch(events []registry.Event) {
	var addressChange uint64
	n.mu.Lock()
	for _, e := range events {
		if e.Kind == registry.NSQDAddressed {
			addressChange = e.Index
		}
		for filter, wake := range n.byTopic[e.Topic] {
			if filter.matches(e) {
				wake()
			}
		}
	}
	n.mu.Unlock()
	if addressChange > 0 { // A new address can affect any topic.
		n.wakeBefore(addressChange)
	}
}

// WakeAll ends all current long polls.
func (n *Notifier) WakeAll() { n.wakeBefore(math.MaxUint64) }

// wakeBefore ends the long polls of all clients that have not seen index.
func (n *Notifier) wakeBefore(index uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, polls := range n.byTopic {
		for filter, wake := range polls {
			if filter.After < index {
				wake()
			}
		}
	}
}

// Wait blocks until an event matches f or ctx is done. It also returns if the feed has dropped events that might match.
func (n *Notifier) Wait(ctx context.Context, feed Feed, f Filter) {
	ctx, wake := context.WithCancel(ctx)
	defer wake()
	n.mu.Lock()
	if n.byTopic == nil {
		n.byTopic = map[string]map[*Filter]context.CancelFunc{}
	}
	if n.byTopic[f.Topic] == nil {
		n.byTopic[f.Topic] = map[*Filter]context.CancelFunc{}
	}
	n.byTopic[f.Topic][&f] = wake
	n.mu.Unlock()
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if delete(n.byTopic[f.Topic], &f); len(n.byTopic[f.Topic]) == 0 {
			delete(n.byTopic, f.Topic)
		}
	}()
	// Check for events that were dispatched before this poll was registered.
	if events, _, complete := feed.Since(f.After); complete && !slices.ContainsFunc(events, f.matches) {
		<-ctx.Done()
	}
}
