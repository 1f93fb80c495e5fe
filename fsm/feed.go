package fsm

import (
	"context"
	"slices"
	"sort"
	"sync"

	"github.com/lookupd/lookupd/registry"
)

// FeedLength is how many events a Feed keeps at least.
const FeedLength = 10_000

// Feed tells what changed. It keeps the last events; who falls behind further, or meets a
// restored snapshot, must look at the state anew:
//
//	for feed.Wait(ctx, index) == nil {
//		events, last, ok := feed.Since(index)
//		use events or, unless ok, a View; index = last
//	}
//
// All methods may be called from any goroutine.
type Feed struct {
	mu   sync.Mutex
	kept []registry.Event // by index; what is in it is never written again
	// floor is the highest index of which something may be missing.
	floor uint64
	// last is the index of the newest event, or floor.
	last uint64
	more chan struct{} // closed at the next event
}

// Since returns the events after index, oldest first, which the caller must not change, and
// the index to go on from. ok is false if some of them are gone.
func (f *Feed) Since(index uint64) (events []registry.Event, last uint64, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	last = max(index, f.last)
	if index < f.floor {
		return nil, last, false
	}
	first := sort.Search(len(f.kept), func(i int) bool { return f.kept[i].Index > index })
	return slices.Clip(f.kept[first:]), last, true
}

// Wait returns nil once there is something after index: an event, or a reset. Else ctx's error.
func (f *Feed) Wait(ctx context.Context, after uint64) error {
	for {
		f.mu.Lock()
		if f.last > after {
			f.mu.Unlock()
			return nil
		}
		more := f.more
		f.mu.Unlock()
		select {
		case <-more:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// publish adds events, all of entries after the last.
func (f *Feed) publish(events []registry.Event) {
	if len(events) == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.kept = append(f.kept, events...)
	if gone := len(f.kept) - FeedLength; gone > FeedLength { // half of them at once, so that few are copied
		f.floor = f.kept[gone-1].Index
		f.kept = append(make([]registry.Event, 0, cap(f.kept)), f.kept[gone:]...)
	}
	f.last = events[len(events)-1].Index
	f.wakeLocked()
}

// reset forgets all: the state jumped to index.
func (f *Feed) reset(index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.kept = nil
	f.floor, f.last = index, index
	f.wakeLocked()
}

func (f *Feed) wakeLocked() {
	close(f.more)
	f.more = make(chan struct{})
}
