package health_test

import (
	"io"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

func TestWhyNamesFirstBrokenStep(t *testing.T) {
	t.Parallel()
	type nsqds = []health.TopicNSQD
	nsqd := func(host string, state registry.NSQDState, channels ...nsqstats.Channel) health.TopicNSQD {
		return health.TopicNSQD{
			ProducerInfo: registry.ProducerInfo{BroadcastAddress: host, TCPPort: 1}, State: state,
			Stats: nsqstats.Stats{Topics: []nsqstats.Topic{{Name: "orders", Channels: channels}}},
		}
	}
	channel := func(name string, depth int64, consumers int) nsqstats.Channel {
		return nsqstats.Channel{Name: name, Depth: depth, Clients: make([]nsqstats.Client, consumers)}
	}
	const found = registry.IsFound
	drained, read := nsqd("d", registry.IsDrained), nsqd("r", found, channel("mail", 3, 1))
	unread := nsqd("u", found, channel("mail", 5, 0))
	for _, test := range []struct {
		want, channel string
		nsqds         nsqds
	}{
		{"No nsqd has had topic orders yet", "", nil},
		{
			"t:1 is tombstoned. The tombstone ends by itself after -tombstone-lifetime", "",
			nsqds{drained, nsqd("t", registry.IsTombstoned)},
		},
		{"s:1 is silent", "", nsqds{drained, nsqd("s", registry.IsSilent)}},
		{"lookupctl nsqd undrain d:1", "", nsqds{drained}},
		{"lookupctl nsqd undrain '$(IP):1'", "", nsqds{nsqd("$(IP)", registry.IsDrained)}},
		{"does not answer from here: EOF", "", nsqds{unread, {State: found, Err: io.EOF}}},
		{"channel c is paused on p:1", "", nsqds{nsqd("p", found, nsqstats.Channel{Name: "c", Paused: true})}},
		{"r:1 has no channel sms", "sms", nsqds{read}},
		{"Topic orders has no channel yet", "", nsqds{nsqd("n", found)}},
		{"mail on 2 of 3 nsqds, where 10 messages wait", "", nsqds{unread, unread, read}},
		{"where 1 message waits.", "", nsqds{nsqd("n", found, channel("mail", 1, 0))}},
		{"mail on u:1, where 5 messages wait", "", nsqds{unread, read}},
		{"archive on n:1, where 0 messages", "", nsqds{nsqd("n", found, channel("archive", 0, 0), channel("m", 9, 1))}},
		{"All is well: 1 connection of channel mail of topic orders, and 3 messages", "mail", nsqds{read}},
	} {
		facts := health.TopicFacts{Name: registry.Name{Topic: "orders", Channel: test.channel}, NSQDs: test.nsqds}
		if got := health.Why(facts).Verdict; !strings.Contains(got, test.want) {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}

func TestWhyListsDepartedNSQDsThatMayHoldMessages(t *testing.T) {
	t.Parallel()
	facts := health.TopicFacts{Cluster: api.NSQDs{
		NSQDs: []registry.NSQD{{Announced: "back:1"}}, Away: []registry.AwayNSQD{{ID: "drained:1", Drained: true}},
	}}
	for _, id := range []registry.ProducerID{"gone:1", "drained:1", "back:1", "", "gone:1"} {
		facts.History = append(facts.History, api.PastChange{Kind: registry.NSQDRemoved, NSQD: id})
	}
	if got := health.Why(facts).NSQDs; len(got) != 1 || got[0].ID != "gone:1" || got[0].Measured {
		t.Errorf("got %+v", got)
	}
}
