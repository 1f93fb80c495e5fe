package main

import (
	"net/http"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
)

const clientsRequest = "GET /v1/clients?limit=1000"

func TestRollbackNamesTheClientsThatItStrands(t *testing.T) {
	t.Parallel()
	client := func(kind api.ClientKind, address, topic string, result api.ClientResult, active bool) api.Client {
		id := api.ClientID{Kind: kind, Address: address, Topic: topic, UserAgent: "app"}
		return api.Client{ClientID: id, Result: result, Active: active}
	}
	complete := api.ClientSource{Peer: "a", Coverage: api.CoverageComplete, CoversMS: 3_600_000}
	_, current, file := newMigration(t)
	current.responses[clientsRequest] = api.Clients{Sources: []api.ClientSource{complete}, Clients: []api.Client{
		client(api.ClientConsumer, "10.0.0.1", "orders", api.ResultFound, true),
		client(api.ClientConsumer, "10.0.0.2", "later", api.ResultUnknownTopic, true),
		client(api.ClientHTTP, "10.0.0.3", "", api.ResultServed, true),
		client(api.ClientConsumer, "10.0.0.4", "moved", api.ResultFound, false),
		client(api.ClientNSQD, "10.0.0.5", "", api.ResultRefused, true),
	}}
	for _, args := range []string{"--finish", "--finish --dry-run"} {
		code, _, stderr := call(t, nil, append(strings.Fields("migrate rollback "+args), "--file", file)...)
		for part, want := range map[string]bool{
			"topic orders at 10.0.0.1": true, "topic later at 10.0.0.2": true,
			"publisher or nsqadmin at 10.0.0.3": true, "10.0.0.4": false, "10.0.0.5": false, "Cannot tell": false,
		} {
			if code != exitOK || strings.Contains(stderr, part) != want {
				t.Errorf("%s: exit code %d, want %q to appear = %t: %s", args, code, part, want, stderr)
			}
		}
	}
	if _, _, stderr := call(t, nil, "migrate", "rollback", "--file", file); strings.Contains(stderr, "10.0.0.1") {
		t.Errorf("the first step strands nobody: %s", stderr)
	}
}

func TestRollbackDoesNotTakeMissingRecordsForNoClients(t *testing.T) {
	t.Parallel()
	source := func(coverage api.Coverage, coversMS int64) api.Clients {
		return api.Clients{Sources: []api.ClientSource{{Peer: "b", Coverage: coverage, CoversMS: coversMS}}}
	}
	for want, response := range map[string]any{
		"the remaining peers":                    http.StatusServiceUnavailable,
		"b does not respond":                     source(api.CoverageNoResponse, 0),
		"b has recorded its clients for only 5s": source(api.CoverageComplete, 5000),
		"more clients than one response":         api.Clients{Truncated: true},
	} {
		_, current, file := newMigration(t)
		current.responses[clientsRequest] = response
		code, _, stderr := call(t, nil, "migrate", "rollback", "--finish", "--dry-run", "--file", file)
		_, doubt, _ := strings.Cut(stderr, "Cannot tell whether")
		if code != exitOK || !strings.Contains(doubt, want) {
			t.Errorf("exit code %d, want a doubt with %q: %s", code, want, stderr)
		}
	}
}
