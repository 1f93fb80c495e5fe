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

// After waking the long polls of a topic, the Notifier wakes no others on it for as long as their responses take at
// responseRate. The first change after a quiet period is therefore sent at once, and a burst costs a few responses.
const (
	responseRate = 4 << 20 // This is in bytes per second.
	maxPause     = time.Second
)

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
	IgnoreChannels   bool
	// ResponseSize is the expected size of the response in bytes. If it is 0, the wake-up is never delayed.
	ResponseSize int
}

func (f Filter) matches(e registry.Event) bool {
	switch {
	case e.Index <= f.After:
		return false
	case e.Kind == registry.NSQDAddressed:
		return true
	case e.Topic != f.Topic:
		return false
	case f.OnlyNewProducers:
		return e.Kind == registry.ProducerAdded
	case f.IgnoreChannels:
		return e.Kind != registry.ChannelCreated && e.Kind != registry.ChannelDeleted
	}
	return true
}

// topicPolls holds the long polls of one topic, each with the function that wakes it.
type topicPolls struct {
	waiting map[*Filter]context.CancelFunc // These have not seen a matching event.
	due     map[*Filter]context.CancelFunc // These have, and wait for the end of the pause.
	paused  bool
}

// markDue notes that an event matches a poll.
func (t *topicPolls) markDue(f *Filter, wake context.CancelFunc) {
	delete(t.waiting, f)
	if f.ResponseSize == 0 {
		wake()
		return
	}
	t.due[f] = wake
}

// Notifier wakes long polls. The zero value is ready for concurrent use. Run and Wait must be given the same feed.
type Notifier struct {
	mu      sync.Mutex
	byTopic map[string]*topicPolls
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
		polls := n.byTopic[e.Topic]
		if polls == nil {
			continue
		}
		for filter, wake := range polls.waiting {
			if filter.matches(e) {
				polls.markDue(filter, wake)
			}
		}
		n.wakeDueLocked(e.Topic)
	}
	n.mu.Unlock()
	if addressChange > 0 { // A new address can affect any topic.
		n.wakeBefore(addressChange)
	}
}

// wakeDueLocked wakes the polls of a topic that are due, unless the topic is paused, and then pauses it.
func (n *Notifier) wakeDueLocked(topic string) {
	polls := n.byTopic[topic]
	if polls.paused || len(polls.due) == 0 {
		return
	}
	var bytes float64
	for filter, wake := range polls.due {
		wake()
		bytes += float64(filter.ResponseSize)
	}
	clear(polls.due)
	polls.paused = true
	time.AfterFunc(min(time.Duration(bytes/responseRate*float64(time.Second)), maxPause), func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		polls.paused = false
		n.wakeDueLocked(topic)
		n.forgetIfIdleLocked(topic)
	})
}

func (n *Notifier) forgetIfIdleLocked(topic string) {
	if polls := n.byTopic[topic]; !polls.paused && len(polls.waiting) == 0 {
		delete(n.byTopic, topic)
	}
}

// WakeAll ends all current long polls.
func (n *Notifier) WakeAll() { n.wakeBefore(math.MaxUint64) }

// wakeBefore ends the long polls of all clients that have not seen index. Those that are due end with their pause.
func (n *Notifier) wakeBefore(index uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, polls := range n.byTopic {
		for filter, wake := range polls.waiting {
			if filter.After < index {
				wake()
			}
		}
	}
}

// Wait blocks until an event matches f and the topic is not paused, or until ctx is done. Events that the feed has
// dropped count as matching.
func (n *Notifier) Wait(ctx context.Context, feed Feed, f Filter) {
	ctx, wake := context.WithCancel(ctx)
	defer wake()
	n.add(&f, wake)
	defer n.remove(&f)
	// Check for events that were dispatched before this poll was registered.
	if events, _, complete := feed.Since(f.After); !complete || slices.ContainsFunc(events, f.matches) {
		n.wakeSoon(&f)
	}
	<-ctx.Done()
}

func (n *Notifier) add(f *Filter, wake context.CancelFunc) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.byTopic == nil {
		n.byTopic = map[string]*topicPolls{}
	}
	if n.byTopic[f.Topic] == nil {
		n.byTopic[f.Topic] = &topicPolls{
			waiting: map[*Filter]context.CancelFunc{}, due: map[*Filter]context.CancelFunc{},
		}
	}
	n.byTopic[f.Topic].waiting[f] = wake
}

// wakeSoon marks a poll as due, unless dispatch has done so already.
func (n *Notifier) wakeSoon(f *Filter) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if polls := n.byTopic[f.Topic]; polls != nil && polls.waiting[f] != nil {
		polls.markDue(f, polls.waiting[f])
		n.wakeDueLocked(f.Topic)
	}
}

func (n *Notifier) remove(f *Filter) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if polls := n.byTopic[f.Topic]; polls != nil {
		delete(polls.waiting, f)
		delete(polls.due, f)
		n.forgetIfIdleLocked(f.Topic)
	}
}
