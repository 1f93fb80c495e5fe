package diagnose

import (
	"cmp"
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

// registrationDelay is how long a new name may take to appear in the registry.
const registrationDelay = time.Second

// Unregistered returns the names that each nsqd has and lookupd lacks, sorted: the topics that the nsqd has not
// registered, and the channels of its other topics that fill unread. To rule out a name that has just been created or
// deleted, it compares a second time if it finds any. failures has the nsqds that could not be compared.
func Unregistered(
	ctx context.Context, lookupd *client.Client, nsq *nsqapi.Client, targets []Target,
) (unregistered map[registry.ProducerID][]registry.Name, failures map[registry.ProducerID]error) {
	first, failures := compareNames(ctx, lookupd, nsq, targets)
	if len(first) == 0 {
		return nil, failures
	}
	periodic.Sleep(ctx, registrationDelay) // If ctx ends, the second comparison fails.
	suspects := slices.DeleteFunc(slices.Clone(targets), func(t Target) bool { return first[t.ID] == nil })
	second, secondFailures := compareNames(ctx, lookupd, nsq, suspects)
	for id, names := range second {
		second[id] = slices.DeleteFunc(names, func(name registry.Name) bool {
			_, found := slices.BinarySearchFunc(first[id], name, byName)
			return !found
		})
	}
	maps.Copy(failures, secondFailures)
	return second, failures
}

func byName(a, b registry.Name) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Channel, b.Channel))
}

// compareNames makes one comparison for Unregistered.
func compareNames(
	ctx context.Context, lookupd *client.Client, nsq *nsqapi.Client, targets []Target,
) (unregistered map[registry.ProducerID][]registry.Name, failures map[registry.ProducerID]error) {
	lists, errs := nsqapi.Map(targets, func(t Target) (nsqapi.Names, error) { return nsq.Names(ctx, t.Address) })
	var registered registrations
	var channels map[string][]string
	var registryErr error
	if slices.ContainsFunc(lists, func(names nsqapi.Names) bool { return len(names.Topics) > 0 }) {
		registered, registryErr = allRegistrations(ctx, lookupd, "")
	}
	if registryErr == nil {
		channels, registryErr = channelsOfUnreadTopics(ctx, lookupd, lists)
	}
	unregistered, failures = map[registry.ProducerID][]registry.Name{}, map[registry.ProducerID]error{}
	for i, t := range targets {
		if registryErr != nil {
			failures[t.ID] = registryErr
			continue
		}
		if errs[i] != nil {
			failures[t.ID] = fmt.Errorf("%s: %w", t.ID, errs[i])
		}
		states := registered.of(t)
		for _, topic := range lists[i].Topics {
			if states[topic] == "" {
				unregistered[t.ID] = append(unregistered[t.ID], registry.Name{Topic: topic})
			}
		}
		for _, name := range lists[i].Unread {
			if states[name.Topic] != "" && !slices.Contains(channels[name.Topic], name.Channel) {
				unregistered[t.ID] = append(unregistered[t.ID], name)
			}
		}
		slices.SortFunc(unregistered[t.ID], byName)
	}
	return unregistered, failures
}

// channelsOfUnreadTopics returns the channels that lookupd lists for each topic that has an unread channel on an nsqd.
func channelsOfUnreadTopics(
	ctx context.Context, lookupd *client.Client, lists []nsqapi.Names,
) (map[string][]string, error) {
	channels := map[string][]string{}
	for _, names := range lists {
		for _, name := range names.Unread {
			channels[name.Topic] = nil
		}
	}
	topics := slices.Collect(maps.Keys(channels))
	listed, errs := nsqapi.Map(topics, func(topic string) ([]string, error) {
		names, _, err := lookupd.Channels(ctx, topic)
		return names, err
	})
	for i, topic := range topics {
		channels[topic] = listed[i]
	}
	return channels, cmp.Or(errs...)
}
