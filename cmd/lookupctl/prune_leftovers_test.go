package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

// leftover returns a leftover of topic orders. An age of 0 is unknown.
func leftover(nsqd string, age time.Duration, l api.Leftover) api.Leftover {
	l.LeftoverID = api.LeftoverID{Topic: "orders", NSQD: registry.ProducerID(nsqd)}
	if age > 0 {
		l.AgeMS = new(age.Milliseconds())
	}
	return l
}

// newLeftoverPeer returns a peer with leftovers and no unused names.
func newLeftoverPeer(t *testing.T, leftovers ...api.Leftover) *fakePeer {
	t.Helper()
	return newFakePeer(t, map[string]any{
		"GET /v1/unused?limit=1000": api.UnusedPage{Index: 7},
		"GET /v1/leftovers":         api.LeftoversPage{Index: 8, Leftovers: leftovers},
		"POST /v1/forget":           api.LeftoverOutcome{Index: 9},
	})
}

func TestPruneSelectsLeftoversByAge(t *testing.T) {
	t.Parallel()
	p := newLeftoverPeer(t, leftover("old:1", 8*day, api.Leftover{}),
		leftover("paused:1", time.Hour, api.Leftover{Pause: true, Gap: true}),
		leftover("timeless:1", 0, api.Leftover{OptOuts: 2}))
	for flags, want := range map[string]string{
		"": "old:1", "--unknown": "old:1 timeless:1",
		"--older-than 1m": "old:1 paused:1", "--older-than 7d": "old:1",
	} {
		_, out, stderr := call(t, nil, strings.Fields("prune --dry-run -o json -a "+p.address+" "+flags)...)
		var report pruneReport
		must(t, json.Unmarshal([]byte(out), &report))
		var selected []string
		for _, l := range report.leftovers("") {
			selected = append(selected, string(l.NSQD))
		}
		if got := strings.Join(selected, " "); got != want {
			t.Errorf("prune %s selects %q, want %q", flags, got, want)
		}
		if strings.Contains(stderr, "may stay paused") != strings.Contains(want, "paused") ||
			strings.Contains(stderr, "create the channels again") != strings.Contains(want, "timeless") {
			t.Errorf("prune %s: warnings %q", flags, stderr)
		}
	}
	code, out, stderr := callAtTerminal(t, "n\n", "prune", "-a", p.address)
	if !strings.Contains(out, "pass --older-than=60m") || !strings.Contains(out, "pass --unknown") {
		t.Errorf("prune does not say how to include the rest:\n%s", out)
	}
	if code != exitFailed || !strings.Contains(stderr, "Really forget 1 leftover of 1 departed nsqd?") {
		t.Errorf("declined: exit code %d\n%s", code, stderr)
	}
	if len(p.bodies) > 0 {
		t.Errorf("a dry run or a declined one sent %q", p.bodies)
	}
}

// A script that has no name to delete must exit with 0.
func TestLeftoversAloneDoNotFailPruneWithoutTerminal(t *testing.T) {
	t.Parallel()
	for _, l := range []api.Leftover{{}, {Gap: true}, {Gap: true, Pause: true}, {OptOuts: 1}} {
		p := newLeftoverPeer(t, leftover("n:1", 8*day, l))
		code, out, stderr := call(t, nil, "prune", "-a", p.address)
		if code != exitOK || len(p.bodies) > 0 || !strings.Contains(out, "--yes forgets them") {
			t.Errorf("%+v: exit code %d; sent %q\n%s%s", l, code, p.bodies, out, stderr)
		}
	}
}

func TestPruneForgetsBeforeItDeletes(t *testing.T) {
	t.Parallel()
	gone, back := leftover("gone:1", 8*day, api.Leftover{OptOuts: 1}), leftover("back:1", 8*day, api.Leftover{})
	name := api.Name{Topic: "orders", Channel: "c"}
	p := newFakePeer(t, map[string]any{
		"GET /v1/unused?limit=1000&prefix=o": api.UnusedPage{
			Index: 7, Names: []api.UnusedName{endedName(name.Topic, name.Channel)},
		},
		"GET /v1/leftovers?prefix=o":         api.LeftoversPage{Index: 8, Leftovers: []api.Leftover{back}, Next: "x"},
		"GET /v1/leftovers?after=x&prefix=o": api.LeftoversPage{Index: 9, Leftovers: []api.Leftover{gone}},
		"POST /v1/forget": api.LeftoverOutcome{
			Index: 10, Changed: []api.LeftoverID{gone.LeftoverID}, Skipped: []api.LeftoverID{back.LeftoverID},
		},
		"POST /v1/prune": api.Outcome{Index: 11, Changed: []api.Name{name}},
	})
	code, out, stderr := call(t, nil, "prune", "o", "-y", "-a", p.address)
	const want = "Forgot 1 leftover of 1 departed nsqd (index 10).\nDeleted 0 topics and 1 channel (index 11).\n"
	if code != 0 || !strings.HasSuffix(out, want) || !strings.Contains(stderr, "Skipped 1 leftover") {
		t.Fatalf("exit code %d\n%s%s", code, out, stderr)
	}
	const body = `{"leftovers":[{"topic":"orders","nsqd":"back:1"},{"topic":"orders","nsqd":"gone:1"}],"listed_at":8}`
	if !slices.Equal(p.changes(), []string{"POST /v1/forget", "POST /v1/prune"}) || p.bodies[0] != body {
		t.Errorf("sent %q with %q", p.changes(), p.bodies)
	}

	_, out, _ = call(t, nil, "prune", "o", "-y", "-o", "json", "-a", p.address)
	var report pruneReport
	must(t, json.Unmarshal([]byte(out), &report))
	if report.Deleted != 1 || report.Forgotten != 1 || report.Leftovers[0].Keep != keepChanged {
		t.Errorf("got %s", out)
	}
}

func TestPruneSummarizesAndBatchesManyLeftovers(t *testing.T) {
	t.Parallel()
	leftovers := make([]api.Leftover, 20_000)
	for i := range leftovers {
		host := fmt.Sprint("n\x1b", i)
		if i >= 19_000 { // JSON needs six bytes for each of these characters.
			host += strings.Repeat("<", 240)
		}
		leftovers[i] = leftover(host+":4150", 8*day, api.Leftover{Pause: true, Gap: true})
	}
	p := newLeftoverPeer(t, leftovers...)
	code, out, stderr := call(t, nil, "prune", "-y", "-a", p.address)
	if all := out + stderr; code != 0 || len(all) > 1000 || strings.Contains(all, "\x1b") ||
		!strings.Contains(out, "20000 pauses") || !strings.Contains(stderr, "9:4150' and 19990 more") {
		t.Errorf("exit code %d\n%.2000q", code, all)
	}
	sent := 0
	for _, body := range p.bodies {
		var s api.LeftoverSelection
		must(t, json.Unmarshal([]byte(body), &s))
		if sent += len(s.Leftovers); len(body) > 64<<10 || len(s.Leftovers) > api.MaxSelectionNames {
			t.Errorf("a request has %d bytes and %d leftovers", len(body), len(s.Leftovers))
		}
		if s.ListedAt != 8 {
			t.Errorf("a request has the index %d, want that of the listing", s.ListedAt)
		}
	}
	if sent != len(leftovers) {
		t.Errorf("sent %d of %d leftovers", sent, len(leftovers))
	}
}

func TestPruneForgetsOnlyLeftoversOfAWeekByDefault(t *testing.T) {
	t.Parallel()
	p := newLeftoverPeer(t, leftover("younger:1", 7*day-time.Second, api.Leftover{Pause: true}),
		leftover("timeless:1", 0, api.Leftover{Pause: true}), leftover("week:1", 7*day, api.Leftover{}))
	_, _, stderr := call(t, nil, "prune", "-y", "-a", p.address)
	want := []string{`{"leftovers":[{"topic":"orders","nsqd":"week:1"}],"listed_at":8}`}
	if !slices.Equal(p.bodies, want) {
		t.Errorf("sent %q, want %q: %s", p.bodies, want, stderr)
	}
}

func TestPruneWarnsOfWhatForgettingCosts(t *testing.T) {
	t.Parallel()
	pause := leftover("n:1", 8*day, api.Leftover{Pause: true})
	var stuck api.Status
	stuck.Pauses = []api.PauseGroup{{NSQD: "n:1", State: api.PauseStuck, Topics: 1, First: []string{"orders"}}}
	for name, test := range map[string]struct {
		leftover api.Leftover
		status   any
		want     string
	}{
		"a topic without channels": {leftover: leftover("n:1", 8*day, api.Leftover{}), want: "channels of other hosts"},
		"a leftover that stays":    {leftover: leftover("n:1", day, api.Leftover{}), want: "erases the age"},
		"no status":                {pause, http.StatusInternalServerError, "not every running nsqd could be checked"},
		"an unreadable topic":      {pause, stuck, "not every running nsqd could be checked"},
	} {
		p := newLeftoverPeer(t, test.leftover)
		p.responses["GET /v1/unused?limit=1000"] = api.UnusedPage{Names: []api.UnusedName{endedName("orders", "")}}
		p.responses["GET /v1/status"] = test.status
		_, out, stderr := call(t, nil, "prune", "--dry-run", "-a", p.address)
		if !strings.Contains(out+stderr, test.want) {
			t.Errorf("%s: the preview lacks %q:\n%s%s", name, test.want, out, stderr)
		}
	}
}

// After prune, nothing tells this pause from an operator's.
func TestPruneNamesTheRunningNSQDThatHasADepartedOnesPause(t *testing.T) {
	t.Parallel()
	p, _ := newPeerWithNSQDs(t, nsqstats.Stats{Topics: []nsqstats.Topic{{Name: "orders", Paused: true}}})
	var status api.Status
	status.Pauses = []api.PauseGroup{{NSQD: "old:1", State: api.PauseStuck, Topics: 1, First: []string{"orders"}}}
	p.responses["GET /v1/status"] = status
	p.responses["GET /v1/topics/orders"] = api.TopicState{Name: "orders", Producers: []api.TopicProducer{
		{ID: "n:1", ProducerInfo: registry.ProducerInfo{BroadcastAddress: "n", TCPPort: 1}},
	}}
	p.responses["GET /v1/unused?limit=1000"] = api.UnusedPage{}
	p.responses["GET /v1/leftovers"] = api.LeftoversPage{
		Leftovers: []api.Leftover{leftover("old:1", 8*day, api.Leftover{Pause: true})},
	}
	_, _, stderr := call(t, nil, "prune", "--dry-run", "-a", p.address)
	if !strings.Contains(stderr, "n:1 has topic orders paused") {
		t.Error(stderr)
	}
}
