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
		format int
		nsqd   registry.ProducerID
		has    []nsqstats.Channel
		want   []string
	}{
		{7, "listed:1", nil, []string{"a"}},
		{7, "listed:1", []nsqstats.Channel{{Name: "c#ephemeral"}}, []string{"a"}},
		{7, "listed:1", []nsqstats.Channel{{Name: "a"}}, []string{"b"}},
		{7, "hidden:1", nil, []string{"b"}},
		{7, "opted-out:1", nil, nil},
		{7, "new:1", nil, []string{"a", "b"}},
		{6, "opted-out:1", nil, []string{"a", "b"}},
	} {
		got := channels.Wanted{Topic: topic, Format: c.format}.Missing(c.nsqd, nsqstats.Topic{Channels: c.has})
		if !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
