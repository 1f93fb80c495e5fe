package session

import (
	"context"
	"maps"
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
	byTopic map[string]map[*session]*batch
	size    int // size counts the batches of all topics.
}

// add records that a session's batch has a change of the topic.
func (a *acceptedIndex) add(topic string, s *session, b *batch) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byTopic[topic][s] == nil {
		if a.size >= maxAccepted {
			return
		}
		a.size++
	}
	if a.byTopic[topic] == nil {
		a.byTopic[topic] = map[*session]*batch{}
	}
	a.byTopic[topic][s] = b
}

// get returns a copy of the topic's batches.
func (a *acceptedIndex) get(topic string) map[*session]*batch {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return maps.Clone(a.byTopic[topic])
}

// isApplied reports whether the state at a log index has a session's latest change of the topic.
func (a *acceptedIndex) isApplied(topic string, s *session, applied uint64) bool {
	a.mu.RLock()
	defer a.mu.RUnlock()
	b := a.byTopic[topic][s]
	return b == nil || b.isApplied(applied)
}

// removeApplied removes the batches whose outcome this peer has applied. A batch must stay beyond its commit, because
// a lookup may rely on a read barrier that began before that.
func (a *acceptedIndex) removeApplied(applied uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for topic, batches := range a.byTopic {
		before := len(batches)
		maps.DeleteFunc(batches, func(_ *session, b *batch) bool { return b.isApplied(applied) })
		a.size -= before - len(batches)
		if len(batches) == 0 {
			delete(a.byTopic, topic)
		}
	}
}

// HasAccepted reports whether nsqds have sent changes of a topic that this peer may not have applied yet.
func (m *Manager) HasAccepted(topic string) bool {
	m.accepted.mu.RLock()
	defer m.accepted.mu.RUnlock()
	return len(m.accepted.byTopic[topic]) > 0
}

// AwaitAccepted has the changes of a topic proposed at once, and blocks until they are committed or ctx is done. It
// returns a log index that covers the committed ones. The timeout of a batch begins with the first call that waits for
// it, so a batch that is stuck does not delay every lookup.
func (m *Manager) AwaitAccepted(ctx context.Context, topic string, timeout time.Duration) (index uint64) {
	first := m.accepted.get(topic)
	index = m.awaitBatches(ctx, first, timeout)
	// One of those nsqds may have sent an UNREGISTER before the wait, and a REGISTER during it. The lookup would then
	// omit an nsqd that has the topic, so it also waits for the next batch of each.
	next := m.accepted.get(topic)
	maps.DeleteFunc(next, func(s *session, b *batch) bool { return first[s] == nil || first[s] == b })
	return max(index, m.awaitBatches(ctx, next, timeout))
}

func (m *Manager) awaitBatches(ctx context.Context, batches map[*session]*batch, timeout time.Duration) (index uint64) {
	deadline := time.Now().Add(timeout)
	for s, b := range batches {
		if isFirst := b.awaitedUntil.CompareAndSwap(nil, &deadline); isFirst {
			s.notify()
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
