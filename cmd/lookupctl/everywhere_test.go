package main

import (
	"encoding/json"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

// nsqd refuses a channel of a topic that it lacks.
func TestCreateEverywhereCreatesTopicFirst(t *testing.T) {
	t.Parallel()
	p := newClusterPeer(t) // is the nsqd too
	at := netip.MustParseAddrPort(p.address)
	p.responses["GET /v1/nsqds"] = api.NSQDs{NSQDs: []registry.NSQD{{
		Announced: registry.ProducerID(at.Addr().String() + ":4150"),
		ProducerInfo: registry.ProducerInfo{
			BroadcastAddress: at.Addr().String(), TCPPort: 4150,
			HTTPPort: int(at.Port()),
		},
	}}}
	p.responses["GET /info"] = registry.ProducerInfo{BroadcastAddress: "127.0.0.1", TCPPort: 4150}
	p.responses["GET /v1/topics/orders"] = api.TopicState{Name: "orders"}
	p.responses["GET /stats?format=json&include_clients=false&include_mem=false&topic=orders"] = nsqstats.Stats{
		Topics: []nsqstats.Topic{{Name: "orders", Channels: []nsqstats.Channel{{Name: "fetched"}}}},
	}
	create := []string{"channel", "create", "orders", "c1", "--everywhere", "-a", p.address}
	const topic, channel = "POST /topic/create?topic=orders", "POST /channel/create?channel=c1&topic=orders"
	p.responses[channel] = struct{}{}
	code, out, stderr := call(t, nil, create...)
	const inLookupd = "POST /channel/create?channel=c1&relist=true&required=true&topic=orders"
	if changes := p.changes(); code != exitOK || !slices.Equal(changes, []string{inLookupd, topic, channel}) {
		t.Errorf("exit code %d after %q: %s%s", code, changes, out, stderr)
	}
	p.responses[topic] = http.StatusNotFound
	if code, out, _ := call(t, nil, create...); code != exitFailed ||
		!strings.Contains(out, "127.0.0.1:4150  failed: status 404") {
		t.Errorf("refused by nsqd: exit code %d: %s", code, out)
	}
}

func TestDeletePreviewDoesNotTrustDepthZeroWithoutReadyConsumer(t *testing.T) {
	t.Parallel()
	for ready, wantCaveat := range map[int64]bool{0: true, 1: false} {
		info := registry.ProducerInfo{BroadcastAddress: "127.0.0.1", TCPPort: 4150}
		channel := nsqstats.Channel{Name: "c", Clients: []nsqstats.Client{{Ready: ready}}}
		server := newFakePeer(t, map[string]any{
			"GET /info": info,
			"GET /stats?format=json&include_mem=false&topic=orders": nsqstats.Stats{
				Topics: []nsqstats.Topic{{Name: "orders", Channels: []nsqstats.Channel{channel}}},
			},
		})
		name, nsqds := registry.Name{Topic: "orders"}, []nsqapi.NSQD{{ID: info.ID(), Address: server.address}}
		holders, err := findHolders(t.Context(), nsqapi.New(nil), nsqds, name)
		must(t, err)
		if got := describeHolders(name, holders, nil).text; strings.Contains(got, "crashed") != wantCaveat {
			t.Errorf("RDY %d: %s", ready, got)
		}
	}
}

func TestDeleteEverywhereUsesAddressInOwnNetwork(t *testing.T) {
	t.Parallel()
	const remove = "POST /topic/delete?topic=orders"
	announced := registry.ProducerInfo{BroadcastAddress: "127.0.0.9", TCPPort: 4150, HTTPPort: 1}
	nsqd := newFakePeer(t, map[string]any{
		"GET /info": announced, remove: struct{}{},
		"GET /stats?format=json&include_mem=false&topic=orders": nsqstats.Stats{
			Topics: []nsqstats.Topic{{Name: "orders"}},
		},
	})
	port := int(netip.MustParseAddrPort(nsqd.address).Port())
	p := newClusterPeer(t)
	p.responses["GET /v1/producers?limit=1000"] = api.ProducersPage{
		Producers: []api.ProducerState{{ProducerInfo: announced}},
	}
	p.responses["GET /v1/nsqds"] = api.NSQDs{NSQDs: []registry.NSQD{{
		Announced: announced.ID(), ProducerInfo: registry.ProducerInfo{BroadcastAddress: "127.0.0.1", HTTPPort: port},
	}}}
	_, out, stderr := call(t, nil, "topic", "delete", "orders", "--everywhere", "-y", "-a", p.address)
	if !slices.Equal(nsqd.changes(), []string{remove}) {
		t.Errorf("nsqd received %v: %s%s", nsqd.changes(), out, stderr)
	}
}

func TestDeleteEverywhereTouchesNoNSQDIfItsWriteReachesAnNSQLookupd(t *testing.T) {
	t.Parallel()
	const remove = "POST /topic/delete?topic=orders"
	for name, response := range map[string]any{"deleted": []byte{}, "not found": http.StatusNotFound} {
		info := registry.ProducerInfo{BroadcastAddress: "127.0.0.1", TCPPort: 4150}
		nsqd := newFakePeer(t, map[string]any{
			"GET /info": info, remove: struct{}{},
			"GET /stats?format=json&include_mem=false&topic=orders": nsqstats.Stats{
				Topics: []nsqstats.Topic{{Name: "orders"}},
			},
		})
		info.HTTPPort = int(netip.MustParseAddrPort(nsqd.address).Port())
		p, nsqlookupd := newClusterPeer(t), newFakePeer(t, map[string]any{remove: response})
		p.responses["GET /v1/producers?limit=1000"] = api.ProducersPage{
			Producers: []api.ProducerState{{ProducerInfo: info}},
		}
		p.responses["GET /v1/nsqds"] = api.NSQDs{NSQDs: []registry.NSQD{{ProducerInfo: info, Announced: info.ID()}}}
		p.responses[remove] = http.StatusServiceUnavailable

		code, out, stderr := call(t, nil, "topic", "delete", "orders", "--everywhere", "-y",
			"-a", p.address+","+nsqlookupd.address)
		if code != exitFailed || strings.Contains(out, "Deleted") || !strings.Contains(stderr, "not a lookupd") {
			t.Errorf("%s: exit code %d: %s%s", name, code, out, stderr)
		}
		if changes := nsqd.changes(); len(changes) > 0 {
			t.Errorf("%s: nsqd received %v", name, changes)
		}
	}
}

// Behind a proxy that drops the index of a write, only the registry shows whether a peer has got it.
func TestDeleteEverywhereWithoutAnIndexGoesByTheRegistry(t *testing.T) {
	t.Parallel()
	const remove = "POST /channel/delete?channel=billing&topic=orders"
	withoutChannel := api.TopicState{Channels: []string{"archive"}}
	for name, test := range map[string]struct {
		topic     any
		isDeleted bool
	}{
		"the channel is gone": {withoutChannel, true},
		"the topic is gone":   {notFound(api.CodeTopicNotFound), true},
		"the channel is left": {api.TopicState{Channels: []string{"billing"}}, false},
		"an nsqlookupd":       {notFound(api.CodeNotFound), false},
		"a stale response":    {staleResponse(withoutChannel), false},
	} {
		info := registry.ProducerInfo{BroadcastAddress: "127.0.0.1", TCPPort: 4150}
		nsqd := newFakePeer(t, map[string]any{
			"GET /info": info, remove: struct{}{},
			"GET /stats?format=json&include_mem=false&topic=orders": nsqstats.Stats{
				Topics: []nsqstats.Topic{{Name: "orders", Channels: []nsqstats.Channel{{Name: "billing"}}}},
			},
		})
		info.HTTPPort = int(netip.MustParseAddrPort(nsqd.address).Port())
		p := newClusterPeer(t)
		p.responses["GET /v1/producers?limit=1000"] = api.ProducersPage{
			Producers: []api.ProducerState{{ProducerInfo: info}},
		}
		p.responses["GET /v1/nsqds"] = api.NSQDs{NSQDs: []registry.NSQD{{ProducerInfo: info, Announced: info.ID()}}}
		p.responses[remove], p.responses["GET /v1/topics/orders"] = []byte{}, test.topic

		_, out, stderr := call(t, nil, "channel", "delete", "orders", "billing", "--everywhere", "-y", "-a", p.address)
		if got := slices.Contains(nsqd.changes(), remove); got != test.isDeleted {
			t.Errorf("%s: nsqd received %v: %s%s", name, nsqd.changes(), out, stderr)
		}
	}
}

func notFound(message string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		_ = json.NewEncoder(w).Encode(api.Error{Message: message})
	}
}

func staleResponse(body any) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(api.HeaderStale, "1000")
		_ = json.NewEncoder(w).Encode(body)
	}
}
