package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

func TestPruneSelection(t *testing.T) {
	name := func(path string, use registry.Use, age time.Duration) api.UnusedName {
		n := api.UnusedName{Use: use}
		if n.Topic, n.Channel, _ = strings.Cut(path, "/"); age > 0 {
			n.AgeMS = new(age.Milliseconds())
		}
		return n
	}
	p := newFakePeer(t, map[string]any{"GET /v1/unused?limit=1000": api.UnusedPage{Index: 7, Names: []api.UnusedName{
		name("dead/c", registry.UseEnded, 8*day), name("dead", registry.UseEnded, 8*day),
		name("live/c", registry.UseEnded, time.Hour),
		name("mixed/planned", registry.UseNever, 9*day), name("mixed", registry.UseEnded, 8*day),
		name("old", registry.UseUnknown, 0), name("timeless", registry.UseEnded, 0),
	}}, "GET /v1/leftovers": api.LeftoversPage{}})
	for flags, want := range map[string]string{
		"":                             "dead/c dead/ live/c timeless/",
		"--older-than 7d":              "dead/c dead/",
		"--older-than 9d":              "",
		"--older-than 7d --never-used": "dead/c dead/ mixed/planned mixed/",
		"--unknown":                    "dead/c dead/ live/c old/ timeless/",
	} {
		_, out, stderr := call(t, nil, strings.Fields("prune --dry-run -o json -a "+p.address+" "+flags)...)
		var report pruneReport
		if err := json.Unmarshal([]byte(out), &report); err != nil {
			t.Fatalf("%s: %v\n%s%s", flags, err, out, stderr)
		}
		var selected []string
		for _, n := range report.Names {
			if n.Keep == "" {
				selected = append(selected, n.Topic+"/"+n.Channel)
			}
		}
		if got := strings.Join(selected, " "); got != want {
			t.Errorf("prune %s selects %q, want %q", flags, got, want)
		}
		if warns := strings.Contains(stderr, "within the last day"); warns != strings.Contains(want, "live/c") {
			t.Errorf("prune %s: warning %q", flags, stderr)
		}
	}
	if code, out, _ := callAtTerminal(t, "n\n", "prune", "-a", p.address); code != exitFailed {
		t.Errorf("declined: exit code %d\n%s", code, out)
	}
	if len(p.bodies) > 0 {
		t.Errorf("a dry run or a declined one sent %q", p.bodies)
	}
}

func TestPruneAndAckRejectBadArguments(t *testing.T) {
	p := newFakePeer(t, nil)
	for _, args := range [][]string{
		{"prune", ""},
		{"prune", "test*"},
		{"prune", "--older-than="},
		{"prune", "--older-than=7"},
		{"prune", "--older-than=0d"},
		{"prune", "--older-than=-1h"},
		{"prune", "--older-than=999999999d"},
		{"prune", "--older-than=7d", "--unknown"},
		{"topic", "ack"},
		{"topic", "ack", "--nsqd="},
		{"topic", "ack", "t", "--all"},
	} {
		if code, _, stderr := call(t, nil, append(args, "-y", "-a", p.address)...); code != exitUsage {
			t.Errorf("%q: exit code %d\n%s", args, code, stderr)
		}
	}
}

func TestAckNamesTheUnknownTopic(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if w.Header().Set(api.HeaderIndex, "7"); r.URL.Path != api.PathProducers {
			w.WriteHeader(http.StatusNotFound)
		}
		_ = json.NewEncoder(w).Encode(api.Error{Code: api.CodeTopicNotFound})
	}))
	t.Cleanup(server.Close)
	code, _, stderr := call(t, nil, "topic", "ack", "orders", "-a", server.URL)
	if code != exitFailed || !strings.Contains(stderr, `topic "orders" is not known`) {
		t.Errorf("exit code %d\n%s", code, stderr)
	}
}

func TestPruneWarnsOfClockSkew(t *testing.T) {
	t.Parallel()
	p := newFakePeer(t, map[string]any{
		"GET /v1/unused?limit=1000": api.UnusedPage{},
		"GET /v1/leftovers":         api.LeftoversPage{},
		"GET /v1/status": api.Status{Peers: []api.PeerStatus{
			{Name: "a", ClockOffsetMS: new(int64(0))}, {Name: "b", ClockOffsetMS: new(day.Milliseconds())},
		}},
	})
	_, _, stderr := call(t, nil, "prune", "--older-than=7d", "--dry-run", "-a", p.address)
	if !strings.Contains(stderr, "the clock of b is 24h0m0s ahead") {
		t.Errorf("got %q", stderr)
	}
}
