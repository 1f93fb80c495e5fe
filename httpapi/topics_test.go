package httpapi_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

func (p *peer) get(t *testing.T, path string, into any) {
	t.Helper()
	a := p.do("GET " + path)
	if a.status != 200 || a.header.Get("X-Lookupd-Index") == "" {
		t.Fatalf("%s: %d %s", path, a.status, a.body)
	}
	if err := json.Unmarshal([]byte(a.body), into); err != nil {
		t.Fatal(err)
	}
}

func TestTopicsAreCounted(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	near, far := nsqd("n1"), nsqd("n2")
	near.TopologyZone, far.TopologyZone = "a", "b"
	p.producer(1, near, [2]string{"orders", "mail"}, [2]string{"orders", "fraud"}, [2]string{"order.items"})
	p.producer(2, far, [2]string{"orders"}, [2]string{"users"})
	p.cluster.propose(p.id, registry.CreateTopic{Topic: "empty"})
	p.do("POST /topic/tombstone?topic=users&node=n2:4151")

	for query, want := range map[string][]string{
		"": {"empty", "order.items", "orders", "users"}, "?prefix=order": {"order.items", "orders"},
		"?after=orders": {"users"}, "?after=a": {"empty", "order.items", "orders", "users"},
		"?state=none": {"empty", "users"}, "?state=one": {"order.items"}, "?state=tombstoned": {"users"},
		"?prefix=nobody": nil,
	} {
		var page api.TopicsPage
		p.get(t, "/v1/topics"+query, &page)
		var names []string
		for _, topic := range page.Topics {
			names = append(names, topic.Name)
		}
		if !slices.Equal(names, want) || page.Next != "" || page.Topics == nil {
			t.Errorf("%s: %v, next %q, want %v", query, names, page.Next, want)
		}
	}
	var page api.TopicsPage
	p.get(t, "/v1/topics?limit=2&after=order.items", &page)
	if page.Next != "" || len(page.Topics) != 2 {
		t.Errorf("the last page: %+v", page)
	}
	p.get(t, "/v1/topics?limit=1&prefix=orders", &page)
	topic := page.Topics[0]
	if topic.Channels != 2 || topic.Producers != 2 || topic.Tombstoned != 0 ||
		!slices.Equal(topic.Zones, []api.ZoneCounts{{Zone: "a", Producers: 1}, {Zone: "b", Producers: 1}}) {
		t.Errorf("%+v", topic)
	}
	p.get(t, "/v1/topics?limit=1", &page)
	if page.Next != "empty" {
		t.Errorf("the first page is followed by %q", page.Next)
	}
	for path, code := range map[string]string{
		"/v1/topics?state=odd": "INVALID_ARG_STATE", "/v1/topics?limit=0": "INVALID_ARG_LIMIT",
		"/v1/topics/nothing": "TOPIC_NOT_FOUND", "/v1/producers/nothing:1": "NSQD_NOT_FOUND",
	} {
		if a := p.do("GET " + path); !contains(a.body, code) {
			t.Errorf("%s: %s", path, a.body)
		}
	}
}

func TestTopicAndProducerDetailsAreComplete(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	p.producer(1, nsqd("n1"), [2]string{"orders", "mail"}, [2]string{"users"})
	p.producer(2, nsqd("n2"), [2]string{"orders"})
	p.do("POST /topic/tombstone?topic=orders&node=n1:4151")
	var topic api.TopicState
	p.get(t, "/v1/topics/orders", &topic)
	if !slices.Equal(topic.Channels, []string{"mail"}) || len(topic.Producers) != 2 || !topic.Producers[0].Tombstoned ||
		topic.Producers[1].Tombstoned {
		t.Errorf("%+v", topic)
	}
	var producer api.ProducerTopics
	p.get(t, "/v1/producers/n1:4150", &producer)
	if !slices.Equal(producer.Topics, []string{"orders", "users"}) || len(producer.Sessions) != 1 ||
		producer.ID != "n1:4150" {
		t.Errorf("%+v", producer)
	}
}

func TestCreatedChannelIsMissingUnlessItIsNotRequired(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	p.producer(1, nsqd("n1"), [2]string{"orders", "mail"})
	p.producer(2, nsqd("n2"), [2]string{"orders"})
	for query, want := range map[string]int{
		"all&also=too": 200, "local&required=false": 200, "bad&required=maybe": 400, "bad&also=": 400,
		"bad" + strings.Repeat("&also=c", 100): 400,
	} {
		if got := p.do("POST /channel/create?topic=orders&channel=" + query); got.status != want {
			t.Errorf("%s: status %d, want %d", query, got.status, want)
		}
	}
	p.do("POST /channel/create?topic=orders&channel=ctl", "User-Agent: "+api.UserAgent)
	var topic api.TopicState
	p.get(t, "/v1/topics/orders", &topic)
	if !slices.Equal(topic.Channels, []string{"all", "ctl", "local", "mail", "too"}) ||
		!slices.Equal(topic.MissingChannels["n1:4150"], []string{"all", "ctl", "too"}) ||
		!slices.Equal(topic.MissingChannels["n2:4150"], []string{"all", "ctl", "mail", "too"}) {
		t.Errorf("got %+v", topic)
	}
}
