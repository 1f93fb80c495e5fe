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

func TestNSQDListAddsNoRowForADepartedNSQD(t *testing.T) {
	t.Parallel()
	note := api.Finding{Rule: "departed", Level: api.LevelOK, What: "n1:4150 left", Impact: "messages may wait"}
	p := newFakePeer(t, map[string]any{
		"GET /v1/nsqds": api.NSQDs{}, "GET /v1/check": api.Check{Findings: []api.Finding{note}},
	})
	code, out, stderr := call(t, nil, "nsqd", "list", "-a", p.address)
	if code != 0 || out != "" || !strings.Contains(stderr, note.What) {
		t.Errorf("exit code %d, output %q, errors %q", code, out, stderr)
	}
}
