package repair

import (
	"context"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// optOutDelay gives an nsqd that is deleting a whole topic the time to finish.
const optOutDelay = 100 * time.Millisecond

// scanOptOuts starts to confirm the opt-outs that the previous scan did not find.
func (c *controller) scanOptOuts(ctx context.Context, v *store.View) {
	current, added := map[registry.ConfirmOptOut]bool{}, map[registry.ProducerID][]registry.ConfirmOptOut{}
	for _, o := range v.UnconfirmedOptOuts() {
		if current[o] = true; !c.optOuts[o] {
			added[o.Producer] = append(added[o.Producer], o)
		}
	}
	c.optOuts = current
	for id, optOuts := range added {
		nsqd, _, _ := v.Producer(id)
		c.workers.Go(func() { c.confirmOptOuts(ctx, nsqd, optOuts) })
	}
}

// confirmOptOuts tells deleted channels from those that an nsqd has unregistered while shutting down. Such an nsqd has
// closed its HTTP port already, and disconnects soon, after which the registry ignores the confirmation.
func (c *controller) confirmOptOuts(ctx context.Context, nsqd registry.ProducerInfo, optOuts []registry.ConfirmOptOut) {
	deadline := time.Now().Add(c.DeletionDelay)
	sleep(ctx, optOutDelay)
	address, err := c.locate(ctx, c.locating, nsqd)
	var deleted, unknown []registry.Command
	for _, o := range optOuts {
		isDeleted := false
		if err == nil {
			isDeleted, err = c.lacksChannel(ctx, address, o.Name)
		}
		if isDeleted {
			deleted = append(deleted, o)
		} else {
			unknown = append(unknown, o)
		}
	}
	if c.proposeAll(ctx, deleted); len(unknown) > 0 {
		sleep(ctx, time.Until(deadline))
		c.proposeAll(ctx, unknown)
	}
}

// lacksChannel reports whether an nsqd has a topic without one of its channels.
func (c *controller) lacksChannel(ctx context.Context, address string, name registry.Name) (bool, error) {
	topic, found, err := c.NSQDs.Topic(ctx, address, name.Topic)
	_, exists := topic.Channel(name.Channel)
	return err == nil && found && !exists, err
}

// proposeAll retries idempotent commands until they are committed or the term ends.
func (c *controller) proposeAll(ctx context.Context, commands []registry.Command) {
	for part := range slices.Chunk(commands, MaxProposal) {
		for ; ctx.Err() == nil; sleep(ctx, minBackoff) {
			if _, _, err := c.Cluster.Propose(ctx, part...); err == nil {
				break
			}
		}
	}
}
