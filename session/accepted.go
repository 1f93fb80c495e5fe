package session

import (
	"context"
	"slices"
	"sync"
	"time"
)

// maxAccepted bounds the entries of acceptedIndex, which nothing removes while there is no quorum. Lookups do not wait
// for further changes.
const maxAccepted = 10_000

// acceptedIndex has, for each topic and nsqd, the latest batch that can change whether lookups return that nsqd. An
// nsqd's batches are committed in order, so that one stands for the earlier ones too. The index has its own lock, which
// keeps lookups off Manager.mu.
type acceptedIndex struct {
	mu      sync.RWMutex
	byTopic map[string][]*batch
	size    int // size counts the batches of all topics.
}

// add records that b has a change of the topic.
func (a *acceptedIndex) add(topic string, b *batch) {
	a.mu.Lock()
	defer a.mu.Unlock()
	batches := a.byTopic[topic]
	earlier := slices.IndexFunc(batches, func(other *batch) bool { return other.session == b.session })
	switch {
	case earlier >= 0:
		batches[earlier] = b
	case a.size < maxAccepted:
		a.byTopic[topic] = append(batches, b)
		a.size++
	}
}

// get returns a copy of the topic's batches.
func (a *acceptedIndex) get(topic string) []*batch {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return slices.Clone(a.byTopic[topic])
}

// removeApplied removes the batches whose outcome this peer has applied. A batch must stay beyond its commit, because
// a lookup may rely on a read barrier that began before that.
func (a *acceptedIndex) removeApplied(applied uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for topic, batches := range a.byTopic {
		remaining := slices.DeleteFunc(batches, func(b *batch) bool { return b.isDone() && b.index <= applied })
		a.size -= len(batches) - len(remaining)
		if len(remaining) == 0 {
			delete(a.byTopic, topic)
		} else {
			a.byTopic[topic] = remaining
		}
	}
}

// HasAccepted reports whether nsqds have sent changes of a topic that this peer may not have applied yet.
func (m *Manager) HasAccepted(topic string) bool { return len(m.accepted.get(topic)) > 0 }

// AwaitAccepted has the changes of a topic proposed at once, and blocks until they are committed or ctx is done. It
// returns a log index that covers the committed ones. The timeout of a batch begins with the first call that waits for
// it, so a batch that is stuck does not delay every lookup.
func (m *Manager) AwaitAccepted(ctx context.Context, topic string, timeout time.Duration) (index uint64) {
	batches, deadline := m.accepted.get(topic), time.Now().Add(timeout)
	for _, b := range batches {
		if isFirst := b.awaitedUntil.CompareAndSwap(nil, &deadline); isFirst {
			b.session.notify()
		}
	}
	for _, b := range batches {
		select {
		case <-b.done:
		case <-time.After(time.Until(*b.awaitedUntil.Load())):
		case <-ctx.Done():
		case <-m.ctx.Done():
		}
		if b.isDone() {
			index = max(index, b.index)
		}
	}
	return index
}
