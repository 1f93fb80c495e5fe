package diagnose

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/registry"
)

// registrationDelay is how long a new topic may take to appear in the registry.
const registrationDelay = time.Second

// Unregistered returns the topics that each nsqd has, but has not registered. To rule out a topic that has just been
// created or deleted, it compares a second time if it finds any. failures has the nsqds that could not be compared.
func Unregistered(
	ctx context.Context, lookupd *client.Client, nsq *nsqapi.Client, targets []Target,
) (unregistered map[registry.ProducerID][]string, failures map[registry.ProducerID]error) {
	first, failures := compareTopics(ctx, lookupd, nsq, targets)
	if len(first) == 0 {
		return nil, failures
	}
	periodic.Sleep(ctx, registrationDelay) // If ctx ends, the second comparison fails.
	suspects := slices.DeleteFunc(slices.Clone(targets), func(t Target) bool { return first[t.ID] == nil })
	second, secondFailures := compareTopics(ctx, lookupd, nsq, suspects)
	for id, topics := range second {
		second[id] = slices.DeleteFunc(topics, func(topic string) bool {
			_, found := slices.BinarySearch(first[id], topic)
			return !found
		})
	}
	maps.Copy(failures, secondFailures)
	return second, failures
}

// compareTopics returns the sorted topics that the nsqds list and the registry does not.
func compareTopics(
	ctx context.Context, lookupd *client.Client, nsq *nsqapi.Client, targets []Target,
) (unregistered map[registry.ProducerID][]string, failures map[registry.ProducerID]error) {
	lists, errs := nsqapi.Map(targets, func(t Target) ([]string, error) { return nsq.TopicNames(ctx, t.Address) })
	var registered registrations
	var registryErr error
	if slices.ContainsFunc(lists, func(topics []string) bool { return len(topics) > 0 }) {
		registered, registryErr = allRegistrations(ctx, lookupd, "")
	}
	unregistered, failures = map[registry.ProducerID][]string{}, map[registry.ProducerID]error{}
	for i, t := range targets {
		if registryErr != nil {
			failures[t.ID] = registryErr
			continue
		}
		if errs[i] != nil {
			failures[t.ID] = fmt.Errorf("%s: %w", t.ID, errs[i])
		}
		states := registered.of(t)
		topics := slices.DeleteFunc(lists[i], func(topic string) bool { return states[topic] != "" })
		if len(topics) > 0 {
			unregistered[t.ID] = slices.Sorted(slices.Values(topics))
		}
	}
	return unregistered, failures
}
