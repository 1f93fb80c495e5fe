package repair

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/store"
)

// errDeclined ends a requested repair that only -repair-channels allows. It is no failure.
var errDeclined = errors.New("the topic is not a new one of a starting nsqd")

const (
	// These limit the further reads of a topic whose messages may be those of an earlier process.
	maxBacklogReads     = 25
	backlogReadInterval = 5 * time.Millisecond
)

// checkAllowed returns errDeclined unless the attempt may change the topic that it has read. Without -repair-channels,
// a channel may be meant for one host only. So a repair begins only if a publisher seems to have created the topic
// while the nsqd was starting. A moment later, nsqd itself would have created the same channels.
func (a *attempt) checkAllowed(ctx context.Context) error {
	if a.Enabled || hasBegun(a.task) {
		return nil
	}
	isStarting := !a.target.Started.IsZero() && a.requestedAt.Sub(a.target.Started) < nsqapi.StartupPeriod
	if !isStarting || stateOf(a.topic) == served || a.topic.Depth == 0 {
		return errDeclined
	}
	if err := a.Cluster.View(a.checkChannelsAreShared); err != nil {
		return err
	}
	return checkBacklog(ctx, a.topic, func() (nsqstats.Topic, error) {
		topic, _, err := a.NSQDs.Topic(ctx, a.target, a.task.Topic)
		return topic, err
	})
}

// checkChannelsAreShared returns errDeclined if each host has channels of its own. The topic may be one that the nsqd
// had stored, for which it would not have fetched them, and whose messages wait for this host's consumer.
func (a *attempt) checkChannelsAreShared(v *store.View) error {
	if v.HasChannelsPerHost(a.task.Topic) {
		return errDeclined
	}
	return nil
}

// checkBacklog returns errDeclined unless it can rule out that messages of an earlier process wait in a topic without
// channels. Those would be on disk, and this process would not have counted them. nsqd counts the messages of a request
// only once it has queued them all, so it may take several reads to find none in progress.
func checkBacklog(ctx context.Context, topic nsqstats.Topic, read func() (nsqstats.Topic, error)) error {
	for range maxBacklogReads {
		// A count above the depth proves nothing, because nsqd reads it later.
		isAllCounted := topic.Depth == int64(topic.Messages) && !topic.Miscounted
		if topic.OnDisk == 0 || isAllCounted {
			return nil
		}
		periodic.Sleep(ctx, backlogReadInterval)
		next, err := read()
		if err != nil {
			return fmt.Errorf("read the topic: %w", err)
		}
		isIdle := next.Depth == topic.Depth && next.Messages == topic.Messages
		hasReader := next.Depth < topic.Depth || next.HasDurableChannel()
		if isIdle || hasReader {
			break
		}
		topic = next
	}
	return errDeclined
}
