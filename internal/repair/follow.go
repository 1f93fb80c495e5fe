package repair

import (
	"context"
	"slices"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// nsqd stores a pause with its data, so the pause follows an nsqd that returns under a new address.

// namesakes returns the connected nsqds that have the hostname and ports of one, but another address. It stops at two,
// because only a single one can be the same host.
func namesakes(v *store.View, nsqd registry.ProducerInfo) (found []registry.ProducerInfo) {
	for other := range v.Namesakes(nsqd) {
		if found = append(found, other); len(found) == 2 {
			break
		}
	}
	return found
}

// namesakes reads the namesakes of an nsqd from the current state.
func (c *controller) namesakes(nsqd registry.ProducerInfo) (found []registry.ProducerInfo) {
	_ = c.Cluster.View(func(v *store.View) error { // View fails only while the peer stops.
		found = namesakes(v, nsqd)
		return nil
	})
	return found
}

// mayMove reports whether a task has a pause that can follow its nsqd.
func mayMove(t store.RepairTask) bool { return t.Movable && !t.Connected }

// followPauses moves the pauses of an nsqd that has left, if it has certainly returned under a new address. After an
// error, the next batch retries.
func (c *controller) followPauses(ctx context.Context, nsqd registry.ProducerInfo, e *endpoint, batch []*attempt) {
	batch = slices.DeleteFunc(slices.Clone(batch), func(a *attempt) bool { return !mayMove(a.task) })
	if len(batch) == 0 {
		return
	}
	successors := c.namesakes(nsqd)
	if len(successors) != 1 {
		return
	}
	target, err := c.locate(ctx, c.relocating, successors[0])
	if err != nil {
		return
	}
	forEach(batch, e.completing, c.completing, func(a *attempt) {
		topic, _, err := c.NSQDs.Topic(ctx, target, a.task.Topic)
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
