package main

import (
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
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
