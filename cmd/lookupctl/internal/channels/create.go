package channels

import (
	"context"
	"fmt"
	"slices"

	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
)

// Creation creates channels of one topic on nsqds.
type Creation struct {
	NSQ      *nsqapi.Client
	Channels []string
	// Wanted is read before the nsqds. Read later, it would omit the rest of a repair that has created one channel.
	Wanted Wanted
}

// Run creates the topic and the channels on an nsqd. If the topic has no durable channel there, Run also creates the
// other missing ones, under a pause. It does not undo a pause that it finds, and returns a warning if that lasts.
//
// Run unpauses only once all channels exist, because the others would miss the backlog, and because the leader may rely
// on the same pause. After a failure, the error has the state of the topic and the command that finishes the work.
func (c Creation) Run(ctx context.Context, n nsqapi.NSQD) (warning string, _ error) {
	name := c.Wanted.Topic.Name
	target, err := c.NSQ.Target(ctx, n)
	if err != nil {
		return "", err
	}
	if err := c.NSQ.CreateTopic(ctx, target, name); err != nil {
		return "", err
	}
	topic, _, err := c.NSQ.Topic(ctx, target, name)
	if err != nil {
		return "", fmt.Errorf("read the topic: %w", err)
	}
	pending := c.Channels
	if !topic.HasDurableChannel() {
		pending = append(c.Wanted.Missing(n.ID, topic), c.Channels...)
		slices.Sort(pending)
		pending = slices.Compact(pending)
	}
	pauses := !topic.HasDurableChannel() && !topic.Paused
	unfinished := func(state string, err error) error {
		return fmt.Errorf("%w. %s. To finish, run: %s", err, state,
			health.UnpauseCommand(n.Address, health.PausedTopic{Name: name, Missing: pending}))
	}

	// An interrupt must not leave the work half done. Each request has a timeout of its own.
	ctx = context.WithoutCancel(ctx)
	if pauses {
		if err := c.NSQ.SetPaused(ctx, target, name, true); err != nil {
			return "", unfinished("No channel was created, and the topic may be paused",
				fmt.Errorf("pause the topic: %w", err))
		}
	}
	for ; len(pending) > 0; pending = pending[1:] {
		if err := c.NSQ.CreateChannel(ctx, target, registry.Name{Topic: name, Channel: pending[0]}); err != nil {
			err = fmt.Errorf("create channel %s: %w", pending[0], err)
			if pauses {
				err = unfinished("The topic stays paused, so that no channel misses a message", err)
			} else if topic.Paused {
				err = fmt.Errorf("%w. The topic was already paused, and stays paused", err)
			}
			return "", err
		}
	}
	if pauses {
		if err := c.NSQ.SetPaused(ctx, target, name, false); err != nil {
			return "", unfinished("All channels exist, but the topic may still be paused",
				fmt.Errorf("unpause the topic: %w", err))
		}
	}
	if topic.Paused {
		return c.warnIfPaused(ctx, target)
	}
	return "", nil
}

// warnIfPaused reads the topic again, because a pause of the leader has usually ended by now.
func (c Creation) warnIfPaused(ctx context.Context, n nsqapi.Target) (warning string, _ error) {
	topic, _, err := c.NSQ.Topic(ctx, n, c.Wanted.Topic.Name)
	if err != nil {
		return "", fmt.Errorf("the channels exist, but the topic was already paused, and may still be: %w", err)
	}
	if !topic.Paused {
		return "", nil
	}
	paused := health.PausedTopic{Name: topic.Name, Missing: c.Wanted.Missing(n.ID, topic)}
	return fmt.Sprintf("Topic %s was already paused on %s, and stays paused. A repair undoes its own pause. "+
		"If an earlier run of this command has failed, %s: %s",
		topic.Name, n.ID, health.UnpauseAdvice, health.UnpauseCommand(n.URL, paused)), nil
}
