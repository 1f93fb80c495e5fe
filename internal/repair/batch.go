package repair

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	locateTimeout = 3 * time.Second
	// stopGrace is how long the attempts that have paused a topic continue after the end of the term.
	stopGrace = time.Second

	// These limits keep an nsqd with many topics from delaying the others.
	maxPreparingPerBatch  = 64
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
	address, err := c.locate(ctx, slots, nsqd)
	if err != nil {
		c.followPauses(ctx, nsqd, batch)
		forEach(batch, maxPreparingPerBatch, c.completing, func(a *attempt) { a.end(ctx, err) })
		return
	}

	// Stopping halfway would leave a topic paused until there is another leader.
	late, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(stopGrace, stop) })()
	isUnique := sync.OnceValue(func() bool { return nsqd.Hostname != "" && len(c.namesakes(nsqd)) == 0 })
	forEach(batch, maxPreparingPerBatch, c.preparing, func(a *attempt) {
		a.address = address
		if more, err := a.prepare(ctx, late, isUnique); !more {
			a.end(ctx, err)
		}
	})
	batch = slices.DeleteFunc(batch, func(a *attempt) bool { return a.ended.Load() })
	forEach(batch, maxCompletingPerBatch, c.completing, func(a *attempt) {
		if a.maybePaused {
			a.end(ctx, a.complete(late))
		} else {
			a.end(ctx, a.complete(ctx))
		}
	})
}

func (c *controller) locate(ctx context.Context, slots semaphore, nsqd registry.ProducerInfo) (string, error) {
	slots.acquire()
	defer slots.release()
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()
	return c.NSQDs.Locate(ctx, nsqd)
}

// isNamesake reports whether two nsqds have the same hostname and ports, but different addresses.
func isNamesake(a, b registry.ProducerInfo) bool {
	samePorts := a.TCPPort == b.TCPPort && a.HTTPPort == b.HTTPPort
	return a.Hostname == b.Hostname && samePorts && a.BroadcastAddress != b.BroadcastAddress
}

// namesakes returns the connected namesakes of an nsqd.
func (c *controller) namesakes(nsqd registry.ProducerInfo) (found []registry.ProducerInfo) {
	_ = c.Cluster.View(func(v *store.View) error { // View fails only while the peer stops.
		found = slices.DeleteFunc(v.Producers(), func(p registry.ProducerInfo) bool { return !isNamesake(p, nsqd) })
		return nil
	})
	return found
}

// followPauses moves the pauses of an nsqd that has left, if it has certainly returned under a new address. After an
// error, the next batch retries.
func (c *controller) followPauses(ctx context.Context, nsqd registry.ProducerInfo, batch []*attempt) {
	batch = slices.DeleteFunc(slices.Clone(batch), func(a *attempt) bool { return !a.task.Movable || a.task.Connected })
	if len(batch) == 0 {
		return
	}
	successors := c.namesakes(nsqd)
	if len(successors) != 1 {
		return
	}
	address, err := c.locate(ctx, c.relocating, successors[0])
	if err != nil {
		return
	}
	forEach(batch, maxCompletingPerBatch, c.completing, func(a *attempt) {
		topic, _, err := c.NSQDs.Topic(ctx, address, a.task.Topic)
		if err != nil {
			return
		}
		// If the topic is not paused there now, a later pause is an operator's. This step then clears Movable.
		step := c.step(a.task, registry.RepairPause)
		if topic.Paused {
			step.Step, step.To = registry.RepairMove, successors[0].ID()
		}
		_ = c.commit(ctx, step)
	})
}

// semaphore needs no context, because whoever holds it returns promptly at the end of the term.
type semaphore chan struct{}

func (s semaphore) acquire() { s <- struct{}{} }
func (s semaphore) release() { <-s }

// forEach calls fn for up to limit items at a time, each with a slot of shared, and waits for all calls.
func forEach[T any](items []T, limit int, shared semaphore, fn func(T)) {
	var calls sync.WaitGroup
	own := make(semaphore, limit)
	for _, item := range items {
		own.acquire()
		shared.acquire()
		calls.Go(func() {
			defer own.release()
			defer shared.release()
			fn(item)
		})
	}
	calls.Wait()
}
