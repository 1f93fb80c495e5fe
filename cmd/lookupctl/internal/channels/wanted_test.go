package channels_test

import (
	"slices"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/channels"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

func TestMissing(t *testing.T) {
	t.Parallel()
	topic := api.TopicState{
		Channels:        []string{"a", "b", "c#ephemeral"},
		Producers:       []api.TopicProducer{{ID: "listed:1"}, {ID: "opted-out:1"}},
		Hidden:          []api.HiddenNSQD{{ID: "hidden:1"}},
		MissingChannels: map[registry.ProducerID][]string{"listed:1": {"a"}, "hidden:1": {"b"}},
	}
	for _, c := range []struct {
		nsqd registry.ProducerID
		has  []nsqstats.Channel
		want []string
	}{
		{"listed:1", nil, []string{"a"}},
		{"listed:1", []nsqstats.Channel{{Name: "c#ephemeral"}}, []string{"a"}},
		{"listed:1", []nsqstats.Channel{{Name: "a"}}, []string{"b"}},
		{"hidden:1", nil, []string{"b"}},
		{"opted-out:1", nil, nil},
		{"new:1", nil, []string{"a", "b"}},
	} {
		got := channels.Wanted{Topic: topic}.Missing(c.nsqd, nsqstats.Topic{Channels: c.has})
		if !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
