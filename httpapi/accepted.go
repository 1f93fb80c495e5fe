package httpapi

import (
	"context"
	"time"

	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// acceptedSource is not part of sessions, because a new method would break other implementations of that interface.
type acceptedSource interface {
	HasAccepted(topic string) bool
	AwaitAccepted(ctx context.Context, topic string, timeout time.Duration) (index uint64)
}

var _ acceptedSource = (*session.Manager)(nil)

// awaitAccepted blocks until this peer has applied what its nsqds have sent about the topic of a lookup. Without that,
// a consumer would miss a topic that its program has just created, and wait a minute for its next poll.
//
// Call it only after a read barrier, which shows that there is a quorum. It cannot fail: at the deadline, or if too
// many lookups are waiting, the lookup shows what has been committed so far. It returns the log index that the
// response must reflect, or 0.
func (rd *reader) awaitAccepted(r *request, deadline time.Time) (index uint64) {
	topic := r.lookup.topic
	if rd.accepted == nil || !rd.accepted.HasAccepted(topic) {
		return 0
	}
	select {
	case rd.acceptedWaiters <- struct{}{}:
	default:
		return 0
	}
	// A disconnect does not end the wait, because some clients close their sending side right after the request.
	ctx, cancel := context.WithTimeout(context.Background(), min(time.Until(deadline), rd.limits.AcceptedTimeout))
	defer cancel()
	committed := rd.accepted.AwaitAccepted(ctx, topic, rd.limits.AcceptedTimeout)
	_ = rd.node.WaitApplied(ctx, committed)
	<-rd.acceptedWaiters
	r.Resume()
	_ = rd.node.View(func(v *store.View) error { // View fails only while the peer stops.
		index, _ = v.Applied()
		return nil
	})
	return index
}
