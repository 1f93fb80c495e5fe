package main

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

// nsqd refuses a channel of a topic that it lacks.
func TestCreateEverywhereCreatesTopicFirst(t *testing.T) {
	t.Parallel()
	p := newClusterPeer(t) // is the nsqd too
	at := netip.MustParseAddrPort(p.address)
	p.responses["GET /v1/nsqds"] = api.NSQDs{NSQDs: []registry.NSQD{{
		ProducerInfo: registry.ProducerInfo{
			BroadcastAddress: at.Addr().String(), TCPPort: 4150,
			HTTPPort: int(at.Port()),
		},
	}}}
	create := []string{"channel", "create", "orders", "c1", "--everywhere", "-a", p.address}
	code, out, stderr := call(t, nil, create...)
	const topic, channel = "POST /topic/create?topic=orders", "POST /channel/create?channel=c1&topic=orders"
	if changes := p.changes(); code != exitOK || !slices.Equal(changes, []string{channel, topic, channel}) {
		t.Errorf("exit code %d after %q: %s%s", code, changes, out, stderr)
	}
	p.responses[topic] = http.StatusNotFound
	if code, out, _ := call(t, nil, create...); code != exitFailed ||
		!strings.Contains(out, "127.0.0.1:4150  failed: status 404") {
		t.Errorf("refused by nsqd: exit code %d: %s", code, out)
	}
}
