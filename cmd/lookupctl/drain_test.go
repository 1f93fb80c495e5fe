package main

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

// TestDrainWaitHonorsTimeout: the nsqd does not answer.
func TestDrainWaitHonorsTimeout(t *testing.T) {
	t.Parallel()
	nsqd := registry.NSQD{
		ProducerInfo: registry.ProducerInfo{BroadcastAddress: "127.0.0.1", TCPPort: 1, HTTPPort: 1},
		Announced:    "127.0.0.1:1",
		Draining:     true,
	}
	p := newFakePeer(t, map[string]any{
		"GET /v1/nsqds": api.NSQDs{NSQDs: []registry.NSQD{nsqd}}, "PUT /v1/nsqds/127.0.0.1:1?drain=true": struct{}{},
	})
	code, out, stderr := call(t, nil, "nsqd", "drain", "--wait", "--timeout=1s", "127.0.0.1:1", "-a", p.address)
	if code != exitFailed || !strings.Contains(stderr, "not drained after 1s; the drain goes on") {
		t.Errorf("exit code %d: %s%s", code, out, stderr)
	}
}

func TestDrainWithoutWaitLeavesTheVerdictToWait(t *testing.T) {
	t.Parallel()
	p := newFakePeer(t, map[string]any{
		"GET /v1/nsqds":                      api.NSQDs{NSQDs: []registry.NSQD{{Announced: "nsqd:4150"}}},
		"PUT /v1/nsqds/nsqd:4150?drain=true": struct{}{},
	})
	_, out, stderr := call(t, nil, "nsqd", "drain", "nsqd:4150", "-a", p.address)
	if !strings.Contains(out, "Before you stop it, check that it is empty: lookupctl nsqd drain --wait nsqd:4150") {
		t.Error(out, stderr)
	}
}

func TestDrainWaitQualifiesItsVerdictIfAQueueIsUnchecked(t *testing.T) {
	t.Parallel()
	nsqd := newFakePeer(t, map[string]any{
		getNSQDStats:                         nsqstats.Stats{Topics: []nsqstats.Topic{{Name: "t"}}},
		"GET /debug/pprof/goroutine?debug=1": []byte("nsq/nsqd.(*NSQD).Main"),
	})
	port := int(netip.MustParseAddrPort(nsqd.address).Port())
	info := registry.ProducerInfo{BroadcastAddress: "127.0.0.1", TCPPort: port, HTTPPort: port}
	nsqd.responses["GET /info"] = info
	p := newFakePeer(t, map[string]any{
		"GET /v1/nsqds": api.NSQDs{NSQDs: []registry.NSQD{
			{ProducerInfo: info, Announced: info.ID(), Draining: true, Drained: true},
		}},
		"PUT /v1/nsqds/" + nsqd.address + "?drain=true": struct{}{},
	})
	code, out, stderr := call(t, nil, "nsqd", "drain", "--wait", nsqd.address, "-a", p.address)
	if code != exitOK || !strings.Contains(out, "You can stop it. But if it has crashed") ||
		!strings.Contains(stderr, "t (no channel)") {
		t.Errorf("exit code %d: %s%s", code, out, stderr)
	}
}

func TestDrainQuotesSuggestedCommand(t *testing.T) {
	t.Parallel()
	p := newFakePeer(t, map[string]any{
		"GET /v1/nsqds": api.NSQDs{NSQDs: []registry.NSQD{{Announced: "$IP:1"}}},
		"GET /v1/topics?limit=1&without=%24IP%3A1": api.TopicsPage{Without: &api.WithoutNSQDs{Topics: 1}},
	})
	_, out, stderr := call(t, nil, "nsqd", "drain", "--dry-run", "$IP:1", "-a", p.address)
	if !strings.Contains(out, " lookupctl topics --without '$IP:1' ") {
		t.Error(out, stderr)
	}
}
