package main

import (
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

func TestAddressDryRunRejectsWhatPeerWould(t *testing.T) {
	t.Parallel()
	stored := []registry.NetworkAddress{{NSQD: "n:1", Network: "out"}, {NSQD: "n:1", Network: "10.0.0.0/8"}}
	p := newFakePeer(t, map[string]any{
		"GET /v1/addresses":                             api.Addresses{Addresses: stored},
		"PUT /v1/addresses/n:1?network=out&remove=true": struct{}{},
	})
	for args, want := range map[string]string{
		"out h --dry-run":                   "",
		"172.18.0 h --dry-run":              "not a range",
		"out h:99999 --dry-run":             "h:99999",
		"out h --http-port=70000 --dry-run": "want 1 to 65535",
		"other --remove --dry-run":          "has no address",
		"out --remove --dry-run":            "",
		"10.0.0.0/8 --remove --dry-run":     "",
		"out --remove":                      "",
	} {
		code, _, stderr := call(t, nil, strings.Fields("nsqd address n:1 "+args+" -a "+p.address)...)
		if (code == exitOK) != (want == "") || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d: %s", args, code, stderr)
		}
	}
}

func TestAddressWarnsOfAddressesThatRarelyWork(t *testing.T) {
	t.Parallel()
	p := newFakePeer(t, map[string]any{"GET /v1/addresses": api.Addresses{}})
	for args, want := range map[string]string{
		"* out h:4150":      "all nsqds the same address",
		"* out *.h:4150":    "",
		"* out h":           "",
		"* out 0.0.0.0":     "its own host",
		"n:1 out 127.0.0.1": "not connected",
	} {
		code, _, stderr := call(t, nil, strings.Fields("nsqd address --dry-run "+args+" -a "+p.address)...)
		if code != exitOK || (stderr == "") != (want == "") || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d: %s", args, code, stderr)
		}
	}
}
