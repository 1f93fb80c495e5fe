package main

import (
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

func TestClientsShowsReasonsGapsAndEscapedText(t *testing.T) {
	t.Parallel()
	p := newFakePeer(t, map[string]any{"GET /v1/clients?limit=1000&topic=orders": api.Clients{
		Clients: []api.Client{{
			ClientID: api.ClientID{
				Kind: api.ClientConsumer, Address: "10.0.0.9", Topic: "orders", UserAgent: "\x1b[2J",
			},
			Result: api.ResultRefused, Reason: api.ReasonWrongToken, LastMS: 400_000,
		}},
		Sources: []api.ClientSource{{Peer: "b", Coverage: api.CoverageOverflow}},
	}})
	code, out, stderr := call(t, nil, "-a", p.address, "clients", "orders", "-o", "wide")
	for _, want := range []string{"10.0.0.9", "6m40s ago (gone)", "refused: wrong token", `\u001b[2J`} {
		if code != exitOK || !strings.Contains(out, want) {
			t.Errorf("exit code %d, no %q in %s", code, want, out)
		}
	}
	if !strings.Contains(stderr, "incomplete: b has seen more clients than it can keep") {
		t.Errorf("got %q", stderr)
	}
}

func TestClientsShowsTokensAndWhyTheirUseIsUnknown(t *testing.T) {
	t.Parallel()
	oldToken, newToken := api.TokenName{Fingerprint: "3f9a", Comment: "old\x1b"}, api.TokenName{Fingerprint: "0c1d"}
	p := newFakePeer(t, map[string]any{"GET /v1/clients?limit=1000": api.Clients{
		Clients: []api.Client{{
			Address: "10.0.0.9", Result: api.ResultFound,
			Tokens: []api.ClientToken{{TokenName: newToken}, {TokenName: oldToken, LastMS: 900_000}},
		}},
		Sources: []api.ClientSource{
			{Peer: "a", Coverage: api.CoverageComplete, TokensCoverMS: new(int64(5000))},
			{Peer: "b", Coverage: api.CoverageComplete},
		},
		Tokens: []api.Token{
			{TokenName: oldToken, State: api.TokenUnknown, Peers: []string{"a"}},
			{TokenName: newToken, State: api.TokenInUse, LastUse: &api.TokenUse{AgeMS: 2000, Address: "10.0.0.9"}},
		},
	}})
	code, out, stderr := call(t, nil, "-a", p.address, "clients")
	for _, want := range []string{
		`0c1d, old\u001b (3f9a) 15m0s ago`, `Token old\u001b (3f9a): unknown, not seen. Accepted by a.`,
		"Token 0c1d: in use, last seen 2s ago from 10.0.0.9.", "a started only 5s ago", "tokens b has seen is unknown",
	} {
		if code != exitOK || !strings.Contains(out+stderr, want) {
			t.Errorf("exit code %d, no %q in %s", code, want, out+stderr)
		}
	}
}

func TestEventsNameTheUserOrToken(t *testing.T) {
	t.Parallel()
	const request = "GET /v1/history?since=1h0m0s"
	p := newFakePeer(t, map[string]any{request: api.History{Changes: []api.PastChange{
		{Kind: registry.TopicDeleted, By: "::1", User: "root"},
		{Kind: registry.PeerRemoved, By: "::1", Token: api.TokenName{Fingerprint: "3f9a", Comment: "alice"}},
	}}})
	_, out, stderr := call(t, nil, "-a", p.address, "events")
	if !strings.Contains(out, "::1, user root") || !strings.Contains(out, "::1, token alice (3f9a)") {
		t.Errorf("got %s%s", out, stderr)
	}
}
