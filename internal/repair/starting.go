package repair

import (
	"errors"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
)

// errDeclined ends a requested repair that only -repair-channels allows. It is no failure.
var errDeclined = errors.New("the topic is not a new one of a starting nsqd")

// mayRepair reports whether the attempt may change the topic that it has read. Without -repair-channels, a channel may
// be meant for one host only. So a repair begins only if a publisher seems to have created the topic while the nsqd was
// starting. A moment later, nsqd itself would have created the same channels.
func (a *attempt) mayRepair() bool {
	if a.Enabled || hasBegun(a.task) {
		return true
	}
	isStarting := !a.target.Started.IsZero() && a.requestedAt.Sub(a.target.Started) < nsqapi.StartupPeriod
	return isStarting && stateOf(a.topic) != served && a.topic.Depth > 0 && !hasEarlierBacklog(a.topic)
}

// hasEarlierBacklog reports whether messages of an earlier process wait in a topic that has no channel. Those are on
// disk, where this process puts its own only once its memory queue is full.
func hasEarlierBacklog(t nsqstats.Topic) bool {
	inMemory := t.Depth - t.OnDisk
	ownOnDisk := max(0, int64(t.Messages)-inMemory)
	// nsqd counts the messages of a request only once it has queued them all, so it may have written more by now.
	return t.Miscounted || t.OnDisk > 2*ownOnDisk
}
