package duty

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// Confirming the deletion of an ephemeral topic removes its durable channels. If a publisher then creates the topic
// again, its first consumer takes the messages of all others. So the leader keeps the latest withdrawn topics, by not
// confirming their deletion.

const (
	// maxKeptTopics keeps a program that has a topic for each job from filling the registry.
	maxKeptTopics = 256
	// withdrawnRetention is how long a withdrawn topic is kept at most.
	withdrawnRetention = 24 * time.Hour
)

// keeper decides which withdrawn topics stay. It is safe for concurrent use.
type keeper struct {
	mu     sync.Mutex
	index  uint64 // index is the log index of the state that latest is about.
	latest keeping
	topics map[string]store.WithdrawnTopic // topics caches the withdrawn topics of that state.
}

// keeping is a decision of a keeper. It never changes.
type keeping struct {
	postponed map[registry.ConfirmDeletion]bool
	// retired removes the channels of kept topics that had been deleted on their nsqds before.
	retired []unconfirmed
	// evictions removes the topics that exceed the limit, and whose deletion can no longer be confirmed.
	evictions []registry.Command
}

func (k *keeper) decide(v *store.View) keeping {
	k.mu.Lock()
	defer k.mu.Unlock()
	index, _ := v.Applied()
	if index <= k.index {
		return k.latest
	}
	next, kept := keeping{postponed: map[registry.ConfirmDeletion]bool{}}, 0
	for _, w := range k.readLocked(v) {
		// nsqd also deletes an ephemeral topic when its only channel is deleted, and that channel must not return.
		isWorthKeeping := w.Durable > 1 || k.latest.postponed[w.Deletion]
		switch {
		case !isWorthKeeping && v.CanConfirm(w.Deletion):
		case kept < maxKeptTopics:
			kept++
			next.postponed[w.Deletion] = true
			for _, prune := range w.Retired {
				u := unconfirmed{nsqd: w.NSQD, name: registry.Name{Topic: prune.Topic}, confirm: prune}
				next.retired = append(next.retired, u)
			}
		case !v.CanConfirm(w.Deletion):
			next.evictions = append(next.evictions, w.Prunes...)
		}
	}
	k.index, k.latest = index, next
	return next
}

// readLocked returns the withdrawn topics, the latest first.
func (k *keeper) readLocked(v *store.View) (all []store.WithdrawnTopic) {
	previous := k.topics
	k.topics = make(map[string]store.WithdrawnTopic, len(previous))
	for topic := range v.WithdrawnTopics() {
		w, cached := previous[topic]
		if !cached || v.LookupChangedAfter(topic, k.index) {
			w = v.Withdrawn(topic)
		}
		k.topics[topic] = w
		all = append(all, w)
	}
	slices.SortStableFunc(all, func(a, b store.WithdrawnTopic) int {
		return cmp.Compare(b.Deletion.UnregisteredAt, a.Deletion.UnregisteredAt)
	})
	return all
}

// expiredTopics returns the commands that remove the topics which have been withdrawn for too long.
func expiredTopics(v *store.View) (expired []registry.Command) {
	for topic := range v.WithdrawnTopics() {
		switch w := v.Withdrawn(topic); {
		case time.Since(time.UnixMilli(w.At)) < withdrawnRetention:
		case v.CanConfirm(w.Deletion):
			expired = append(expired, w.Deletion)
		default:
			expired = append(expired, w.Prunes...)
		}
	}
	return expired
}
