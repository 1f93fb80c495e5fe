package repair

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
)

const (
	locateTimeout = 3 * time.Second
	// stopGrace is how long the attempts that have paused a topic continue after the end of the term.
	stopGrace = time.Second

	// These limits keep an nsqd with many topics from delaying the others.
	maxPreparingPerBatch  = 64
	maxPausingPerBatch    = maxPausing / 2
	maxCompletingPerBatch = 8
)

// runBatch carries out attempts on one nsqd. It pauses all their topics before it creates a channel, because a paused
// topic is safe from consumers, and lookups omit the nsqd only briefly.
func (c *controller) runBatch(ctx context.Context, nsqd registry.ProducerInfo, batch []*attempt) {
	slices.SortFunc(batch, func(a, b *attempt) int { return cmp.Compare(a.task.Topic, b.task.Topic) })
	slots := c.relocating
	if slices.ContainsFunc(batch, func(a *attempt) bool { return a.failures < minFailures }) {
		slots = c.locating
	}
	target, err := c.locate(ctx, slots, nsqd)
	if err != nil {
		c.followPauses(ctx, nsqd, batch)
		forEach(batch, maxPreparingPerBatch, c.completing, func(a *attempt) { a.end(ctx, err) })
		return
	}

	// Stopping halfway would leave a topic paused until there is another leader.
	late, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(stopGrace, stop) })()
	for _, a := range batch {
		a.target = target
	}
	c.prepareAll(ctx, late, nsqd, batch)
	batch = slices.DeleteFunc(batch, func(a *attempt) bool { return a.ended.Load() })
	forEach(batch, maxCompletingPerBatch, c.completing, func(a *attempt) {
		if a.maybePaused {
			a.end(ctx, a.complete(late))
		} else {
			a.end(ctx, a.complete(ctx))
		}
	})
}

// prepareAll reads the topics of a batch, and pauses those that need it. nsqd applies a pause at once, but responds
// only after an fsync, one at a time. So a pause request gives up the slot of its read, and hundreds can be in flight.
func (c *controller) prepareAll(ctx, late context.Context, nsqd registry.ProducerInfo, batch []*attempt) {
	isUnique := sync.OnceValue(func() bool { return nsqd.Hostname != "" && len(c.namesakes(nsqd)) == 0 })
	pauses := newPool(maxPausingPerBatch, c.pausing)
	defer pauses.wait()
	forEach(batch, maxPreparingPerBatch, c.preparing, func(a *attempt) {
		switch next, err := a.prepare(ctx); next {
		case toEnd:
			a.end(ctx, err)
		case toPause:
			pauses.start(func() {
				if err := a.pause(ctx, late, isUnique()); err != nil {
					a.end(ctx, err)
				}
			})
		case toComplete:
		}
	})
}

func (c *controller) locate(ctx context.Context, slots semaphore, nsqd registry.ProducerInfo) (nsqapi.Target, error) {
	slots.acquire()
	defer slots.release()
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()
	return c.NSQDs.Locate(ctx, c.Query(nsqd))
}

// semaphore needs no context, because whoever holds it returns promptly at the end of the term.
type semaphore chan struct{}

func (s semaphore) acquire() { s <- struct{}{} }
func (s semaphore) release() { <-s }

// pool runs a limited number of calls at a time, each with a slot of a shared semaphore.
type pool struct {
	own, shared semaphore
	calls       sync.WaitGroup
}

func newPool(limit int, shared semaphore) *pool {
	return &pool{own: make(semaphore, limit), shared: shared}
}

// start waits for a slot, and calls fn in the background.
func (p *pool) start(fn func()) {
	p.own.acquire()
	p.shared.acquire()
	p.calls.Go(func() {
		defer p.own.release()
		defer p.shared.release()
		fn()
	})
}

func (p *pool) wait() { p.calls.Wait() }

// forEach calls fn for up to limit items at a time, each with a slot of shared, and waits for all calls.
func forEach[T any](items []T, limit int, shared semaphore, fn func(T)) {
	p := newPool(limit, shared)
	defer p.wait()
	for _, item := range items {
		p.start(func() { fn(item) })
	}
}
