package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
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
		name("young/a", registry.UseNever, time.Hour), name("young/b", registry.UseEnded, 7*day-time.Second),
		name("young/c", registry.UseEnded, 7*day), name("young", registry.UseEnded, 8*day),
	}}, "GET /v1/leftovers": api.LeftoversPage{}})
	for flags, want := range map[string]string{
		"":                             "dead/c dead/ young/b young/c",
		"--older-than 1m":              "dead/c dead/ live/c young/b young/c",
		"--older-than 7d":              "dead/c dead/ young/c",
		"--older-than 9d":              "",
		"--older-than 7d --never-used": "dead/c dead/ mixed/planned mixed/ young/c",
		"--unknown":                    "dead/c dead/ old/ timeless/ young/b young/c",

		"--never-used": "dead/c dead/ mixed/planned mixed/ young/a young/b young/c young/",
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

// newPrunePeer returns a peer with these unused names at index 7, and one old leftover at index 8.
func newPrunePeer(t *testing.T, names ...api.UnusedName) *fakePeer {
	t.Helper()
	p := newLeftoverPeer(t, leftover("n:1", 8*day, api.Leftover{}))
	p.responses["GET /v1/unused?limit=1000"] = api.UnusedPage{Index: 7, Names: names}
	p.responses["POST /v1/prune"] = api.Outcome{}
	return p
}

func endedName(topic, channel string) api.UnusedName {
	name := api.Name{Topic: topic, Channel: channel}
	return api.UnusedName{Name: name, Use: registry.UseEnded, AgeMS: new(day.Milliseconds())}
}

// A peer reports the age 0 for a time that lies in the future.
func TestPruneSparesWhatAnNSQDHadWithinADay(t *testing.T) {
	t.Parallel()
	for _, age := range []time.Duration{0, day - time.Second} {
		channel := endedName("t", "c")
		channel.AgeMS = new(age.Milliseconds())
		p := newPrunePeer(t, channel, endedName("t", ""))
		p.responses["GET /v1/leftovers"] = api.LeftoversPage{}
		code, out, stderr := call(t, nil, "prune", "-y", "--never-used", "--unknown", "-a", p.address)
		if code != exitOK || len(p.bodies) > 0 {
			t.Errorf("at the age %v: exit code %d, sent %q", age, code, p.bodies)
		}
		if all := out + stderr; !strings.Contains(all, "topic delete") || strings.Contains(all, "--older-than") {
			t.Errorf("want the advice to delete the name, and none that also forgets pauses:\n%s", all)
		}
	}
}

func TestPruneNeedsConsent(t *testing.T) {
	t.Parallel()
	wantNoChangeWithoutConsent(t, newPrunePeer(t, endedName("t", "")), "prune")
}

func TestPruneDeletesOnlyWhatItShowedAsOfItsListing(t *testing.T) {
	t.Parallel()
	planned := api.UnusedName{Name: api.Name{Topic: "t", Channel: "planned"}, Use: registry.UseNever}
	p := newPrunePeer(t, endedName("s", "c"), endedName("s", ""), planned, endedName("t", "old"), endedName("t", ""))
	_, out, _ := call(t, nil, "prune", "--dry-run", "-a", p.address)
	for _, want := range []string{
		"s/c ended 24h delete s ended 24h delete",
		"t/planned never unknown keep: needs --never-used",
		"t/old ended 24h delete t ended 24h keep: a channel stays",
		"Would delete 1 topic and 2 channels. Would forget 1 leftover",
	} {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Errorf("the preview lacks %q:\n%s", want, out)
		}
	}

	later := api.UnusedPage{Index: 9, Names: []api.UnusedName{endedName("s", ""), endedName("unseen", "")}}
	_, stderr := callSlowly(t, p, []string{"prune"}, "GET /v1/unused?limit=1000", later)
	const prompt = "Really delete 1 topic and 2 channels, and forget 1 leftover of 1 departed nsqd?"
	want := []string{
		`{"leftovers":[{"topic":"orders","nsqd":"n:1"}],"listed_at":8}`,
		`{"names":[{"topic":"s","channel":"c"},{"topic":"s"},{"topic":"t","channel":"old"}],"listed_at":7}`,
	}
	if !strings.Contains(stderr, prompt) || !slices.Equal(p.bodies, want) {
		t.Errorf("sent %q, want %q: %s", p.bodies, want, stderr)
	}
}

func TestPruneStopsAtTheFirstFailure(t *testing.T) {
	t.Parallel()
	for request, sent := range map[string][]string{
		"GET /v1/unused?limit=1000": nil,
		"GET /v1/leftovers":         nil,
		"POST /v1/forget":           {"POST /v1/forget"},
		"POST /v1/prune":            {"POST /v1/forget", "POST /v1/prune"},
	} {
		p := newPrunePeer(t, endedName("t", ""))
		p.responses[request] = http.StatusInternalServerError
		code, out, stderr := call(t, nil, "prune", "-y", "-a", p.address)
		if code != exitFailed || strings.Contains(out, "Deleted") || !slices.Equal(p.changes(), sent) {
			t.Errorf("%s fails: exit code %d, sent %q\n%s%s", request, code, p.changes(), out, stderr)
		}
	}
}

func TestEachRequestOfPruneHasTheIndexOfTheListing(t *testing.T) {
	t.Parallel()
	var unused []api.UnusedName
	var names []api.Name
	for i := range api.MaxSelectionNames + 2 {
		unused = append(unused, endedName(fmt.Sprint("t", i), ""))
		names = append(names, unused[i].Name)
	}
	last := len(names) - 1
	first := api.Outcome{Index: 20, Skipped: names[:1], Changed: names[1 : last-1]}
	second := api.Outcome{Index: 21, Changed: names[last-1 : last], Skipped: names[last:]}
	p := newPrunePeer(t, unused...)
	p.responses["POST /v1/prune"] = inTurn(first, second)
	_, out, stderr := call(t, nil, "prune", "-y", "-o", "json", "-a", p.address)

	var sent []api.Name
	for _, body := range p.bodies[1:] { // The first request forgets the leftover.
		var s api.Selection
		must(t, json.Unmarshal([]byte(body), &s))
		if s.ListedAt != 7 || len(s.Names) > api.MaxSelectionNames {
			t.Errorf("a request has %d names and the index %d", len(s.Names), s.ListedAt)
		}
		sent = append(sent, s.Names...)
	}
	if !slices.Equal(sent, names) {
		t.Errorf("sent %v", sent)
	}

	var report pruneReport
	must(t, json.Unmarshal([]byte(out), &report))
	kept := slices.DeleteFunc(report.Names, func(n prunedName) bool { return n.Keep != keepChanged })
	if report.Deleted != len(names)-2 || len(kept) != 2 || strings.Count(stderr, "Skipped topic") != 2 {
		t.Errorf("the report has %d deleted names and the skipped ones %v: %s", report.Deleted, kept, stderr)
	}

	p.responses["POST /v1/prune"] = inTurn(first)
	code, _, stderr := call(t, nil, "prune", "-y", "-a", p.address)
	want := fmt.Sprintf("changed %d of %d names", len(first.Changed), len(names))
	if code != exitFailed || !strings.Contains(stderr, want) {
		t.Errorf("the second request fails: exit code %d, want %q: %s", code, want, stderr)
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
