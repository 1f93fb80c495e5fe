package repair

import (
	"context"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// scanEphemeralTopics starts to confirm the deletions of ephemeral topics that the previous scan did not find. Every
// deletion is confirmed after DeletionDelay anyway, but until then these topics count against the limits.
func (c *controller) scanEphemeralTopics(ctx context.Context, v *store.View) {
	current, added := v.UnconfirmedEphemeralTopics(), map[registry.ProducerID][]registry.ConfirmDeletion{}
	for deletion, id := range current {
		if _, known := c.deletions[deletion]; !known {
			added[id] = append(added[id], deletion)
		}
	}
	c.deletions = current
	for id, deletions := range added {
		nsqd, _, _ := v.Producer(id)
		c.workers.Go(func() { c.confirmDeletions(ctx, nsqd, deletions) })
	}
}

// confirmDeletions confirms the deletions of the topics that a running nsqd lacks. An nsqd that unregisters a topic
// while shutting down has closed its HTTP port already.
func (c *controller) confirmDeletions(
	ctx context.Context, nsqd registry.ProducerInfo, deletions []registry.ConfirmDeletion,
) {
	sleep(ctx, optOutDelay)
	address, err := c.locate(ctx, c.locating, nsqd)
	if err != nil {
		return
	}
	var confirmed []registry.Command
	for _, deletion := range deletions {
		_, found, err := c.NSQDs.Topic(ctx, address, deletion.Topic)
		if err != nil {
			break
		}
		if !found {
			confirmed = append(confirmed, deletion)
		}
	}
	c.proposeAll(ctx, confirmed)
}
