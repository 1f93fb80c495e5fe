package main

import (
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

func TestNSQDListIncludesDisconnectedNSQDsInJSON(t *testing.T) {
	t.Parallel()
	p := newFakePeer(t, map[string]any{"GET /v1/nsqds": api.NSQDs{Away: []registry.AwayNSQD{{ID: "n1:4150"}}}})
	_, out, stderr := call(t, nil, "nsqd", "list", "-o", "json", "-a", p.address)
	if !strings.Contains(out, `"id":"n1:4150"`) || !strings.Contains(out, `may hold messages","away":true`) {
		t.Error(out, stderr)
	}
}
