package diagnose

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
)

// registrationDelay is how long a new topic may take to appear in the registry.
const registrationDelay = time.Second

// Unregistered returns the topics that each nsqd has, but has not registered. To rule out a topic that has just been
// created or deleted, it compares a second time if it finds any. After an error, the result may be incomplete.
func Unregistered(
	ctx context.Context, lookupd *client.Client, nsq *nsqapi.Client, targets []Target,
) (map[registry.ProducerID][]string, error) {
	first, err := compareTopics(ctx, lookupd, nsq, targets)
	if len(first) == 0 || !client.Sleep(ctx, registrationDelay) {
		return nil, cmp.Or(err, ctx.Err())
	}
	suspects := slices.DeleteFunc(slices.Clone(targets), func(t Target) bool { return first[t.ID] == nil })
	second, secondErr := compareTopics(ctx, lookupd, nsq, suspects)
	for id, topics := range second {
		second[id] = slices.DeleteFunc(topics, func(topic string) bool {
			_, found := slices.BinarySearch(first[id], topic)
			return !found
		})
	}
	return second, cmp.Or(err, secondErr)
}

// compareTopics returns the sorted topics that the nsqds list and the registry does not.
func compareTopics(
	ctx context.Context, lookupd *client.Client, nsq *nsqapi.Client, targets []Target,
) (unregistered map[registry.ProducerID][]string, failure error) {
	lists, errs := nsqapi.Map(targets, func(t Target) ([]string, error) { return nsq.TopicNames(ctx, t.Address) })
	var registered registrations
	if slices.ContainsFunc(lists, func(topics []string) bool { return len(topics) > 0 }) {
		if registered, failure = allRegistrations(ctx, lookupd, ""); failure != nil {
			return nil, failure
		}
	}
	unregistered = map[registry.ProducerID][]string{}
	for i, t := range targets {
		if errs[i] != nil {
			failure = fmt.Errorf("%s: %w", t.ID, errs[i])
		}
		states := registered.of(t)
		topics := slices.DeleteFunc(lists[i], func(topic string) bool { return states[topic] != "" })
		if len(topics) > 0 {
			unregistered[t.ID] = slices.Sorted(slices.Values(topics))
		}
	}
	return unregistered, failure
}
