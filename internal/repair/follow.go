package repair

import (
	"context"
	"slices"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// nsqd stores a pause with its data, so the pause follows an nsqd that returns under a new address.

// host is what an nsqd keeps when its address changes.
type host struct {
	hostname          string
	tcpPort, httpPort int
}

func hostOf(nsqd registry.ProducerInfo) host { return host{nsqd.Hostname, nsqd.TCPPort, nsqd.HTTPPort} }

// hosts indexes the connected nsqds.
type hosts map[host][]registry.ProducerInfo

func newHosts(v *store.View) hosts {
	h := hosts{}
	for _, nsqd := range v.Producers() {
		h[hostOf(nsqd)] = append(h[hostOf(nsqd)], nsqd)
	}
	return h
}

// namesakes returns the nsqds that have the same hostname and ports as one, but another address.
func (h hosts) namesakes(nsqd registry.ProducerInfo) []registry.ProducerInfo {
	return slices.DeleteFunc(slices.Clone(h[hostOf(nsqd)]), func(p registry.ProducerInfo) bool {
		return p.BroadcastAddress == nsqd.BroadcastAddress
	})
}

// namesakes returns the connected namesakes of an nsqd.
func (c *controller) namesakes(nsqd registry.ProducerInfo) (found []registry.ProducerInfo) {
	_ = c.Cluster.View(func(v *store.View) error { // View fails only while the peer stops.
		found = newHosts(v).namesakes(nsqd)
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
