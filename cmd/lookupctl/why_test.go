package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func TestWhyExitCodes(t *testing.T) {
	t.Parallel()
	p := newFakePeer(t, map[string]any{
		"GET /v1/topics/unused":  api.TopicState{Hidden: []api.HiddenNSQD{}},
		"GET /v1/topics/missing": http.StatusNotFound,
		"GET /nodes":             struct{}{}, "GET /v1/producers?limit=1000": struct{}{}, "GET /v1/nsqds": struct{}{},
		"GET /v1/check": struct{}{}, "GET /v1/status": struct{}{}, "GET /v1/history": struct{}{},
	})
	noQuorum := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		if !query.Has("consistency") {
			w.Header().Set(api.HeaderError, api.CodeNoQuorum)
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		query.Del("consistency")
		r.URL.RawQuery = query.Encode()
		p.ServeHTTP(w, r)
	}))
	t.Cleanup(noQuorum.Close)
	for _, test := range []struct {
		address, args, says string
		plain, asked        int // the exit code without and with --exit-code
	}{
		{p.address, "", "nothing to examine", 0, 0},
		{p.address, "unused -o json", `"cause":"topic_unused"`, 0, 1},
		{p.address, "missing -o json", `"cause":"topic_unknown"`, exitFailed, 1},
		{p.address, "unused a/b", "invalid name", exitFailed, 3},
		{p.address, "--interval=1ms", "too short", exitUsage, 3},
		{noQuorum.URL, "-o json", `"cause":"no_quorum"`, exitNoQuorum, 2},
		{testutil.FreeAddress(t), "", "no peer answers", exitFailed, 3},
	} {
		for flag, want := range map[string]int{"": test.plain, "--exit-code": test.asked} {
			code, out, stderr := call(t, nil, strings.Fields("why -a "+test.address+" "+flag+" "+test.args)...)
			if code != want || !strings.Contains(out+stderr, test.says) {
				t.Errorf("why %s %s: exit code %d, want %d and %q:\n%s%s",
					flag, test.args, code, want, test.says, out, stderr)
			}
		}
	}
}

// newEmptyPeer returns a peer with an empty response for each request of 'why' without a topic.
func newEmptyPeer(t *testing.T) *fakePeer {
	t.Helper()
	responses := map[string]any{}
	for _, path := range []string{
		"/nodes", "/v1/producers?limit=1000", "/v1/nsqds", "/v1/check", "/v1/status", "/v1/history",
		"/v1/topics?limit=1000", "/v1/clients?limit=1000", api.PathAddresses,
	} {
		responses["GET "+path] = struct{}{}
	}
	return newFakePeer(t, responses)
}

func TestWhySaysWhatItCouldNotRead(t *testing.T) {
	t.Parallel()
	const clients, nothing = "/v1/clients?limit=1000", `"observations":[]`
	now := time.Now().UnixMilli()
	for _, test := range []struct {
		path     string
		response any
		says     string
	}{
		{"/v1/topics?limit=1000", nil, "Could not read the list of topics: 127"},
		{api.PathAddresses, nil, "addresses in other networks: 127"},
		{clients, http.StatusForbidden, "Could not read who polls lookupd"},
		{clients, api.Clients{Truncated: true}, "the list ends after"},
		{clients, api.Clients{Sources: []api.ClientSource{{Peer: "b", Coverage: "overflow"}}}, "for b (overflow)"},
		{"/v1/status", api.RefusedClients{RefusalsIncomplete: true}, "clients that it refuses"},
		{"/v1/check", api.Check{Findings: []api.Finding{{Rule: "state", Level: api.LevelUnknown}}}, "no result: state"},
		{"/v1/history", api.History{ReachesBack: now, PeopleReachBack: 1}, "The history lacks"},
		{"/v1/history", api.History{ReachesBack: now, PeopleReachBack: now}, nothing},
		{"/v1/history", api.History{ReachesBack: 2, PeopleReachBack: 1}, nothing},
	} {
		p := newEmptyPeer(t)
		p.responses["GET "+test.path] = test.response
		code, out, stderr := call(t, nil, "why", "--exit-code", "-o=json", "-a", p.address)
		if code != exitOK || !strings.Contains(out, test.says) {
			t.Errorf("%s: exit code %d, want %q in %s%s", test.path, code, test.says, out, stderr)
		}
	}
}

func TestWhyOmitsOnlyDeparturesThatAreKnownToBeUnrelated(t *testing.T) {
	t.Parallel()
	gone, now := registry.ProducerID(testutil.FreeAddress(t)), time.Now().UnixMilli()
	removed := func(index int, topic string) string {
		const format = `data: {"index":%d,"changes":[{"kind":"producer_removed","topic":%q,"nsqd":%q}]}` + "\n\n"
		return fmt.Sprintf(format, index, topic, gone)
	}
	for name, test := range map[string]struct {
		events           string
		earlier          registry.EventKind
		reported, unread bool
	}{
		"it had another topic":    {events: removed(9, "other")},
		"it had the topic":        {events: removed(9, "t"), reported: true},
		"it lost the topic first": {events: removed(8, "t") + removed(9, "other"), reported: true},
		"it was tombstoned":       {events: removed(9, "other"), earlier: registry.Tombstoned, reported: true},
		"the topic was deleted":   {events: removed(9, "other"), earlier: registry.TopicDeleted, reported: true},
		"the events are gone":     {events: "event: reset\ndata: {\"index\":9}\n\n", reported: true, unread: true},
		"the stream ends early":   {events: removed(8, "other"), reported: true, unread: true},
	} {
		for _, id := range []registry.ProducerID{gone, ""} { // The history names only the first of many departures.
			p := newEmptyPeer(t)
			p.responses["GET /v1/topics/t"] = api.TopicState{Hidden: []api.HiddenNSQD{}}
			p.responses["GET /v1/events?since=3"] = []byte(test.events)
			p.responses["GET /v1/history"] = api.History{Changes: []api.PastChange{
				{Index: 9, Began: now, At: now, Kind: registry.NSQDRemoved, NSQD: id, Count: 1},
				{Index: 8, Began: now, At: now, Kind: registry.LeaderElected},
				{Index: 3, Kind: test.earlier, Topic: "t", NSQD: gone},
			}}
			_, out, stderr := call(t, nil, "why", "t", "-o=json", "-a", p.address)
			if stderr != "" || strings.Contains(out, "nsqd_left") != test.reported ||
				strings.Contains(out, "Could not read") != test.unread {
				t.Errorf("%s, nsqd %q: %s%s", name, id, out, stderr)
			}
		}
	}
}
