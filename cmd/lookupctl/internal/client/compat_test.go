package client

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// respondingWith returns a client whose peer has one response to all requests.
func respondingWith(t *testing.T, body string) *Client {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, body)
	}))
	t.Cleanup(server.Close)
	return &Client{Addresses: []string{server.URL}, Timeout: time.Minute, Transport: &http.Transport{}}
}

// The sentences are literals, because those of 0.6.0 do not change with the constants.
func TestStatusOfThePreviousReleaseGetsItsMissingFields(t *testing.T) {
	t.Parallel()
	s, _, err := respondingWith(t, `{
		"gaps": [
			{"failure": "timeout; announced address n:1: a shared address gets no changes: details"},
			{"failure": "timeout"}, {"failure": "other words", "shared": true}
		],
		"peers": [
			{"error": "its disk is full", "coverage": {"first": [{"reason": "a shared address gets no changes: x"}]}},
			{"error": "it has fallen behind the leader", "coverage": {"first": [{"reason": "timeout"}]}},
			{"error": "other words", "disk_full": true, "coverage": {"first": [{"shared": true}]}}
		]
	}`).Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []bool{true, false, true} {
		if g, p := s.Gaps[i], s.Peers[i]; g.Shared != want || p.DiskFull != want || p.Coverage.First[0].Shared != want {
			t.Errorf("got %+v, disk_full %t and %+v, want %t for all", g, p.DiskFull, p.Coverage, want)
		}
	}
}

func TestCheckOfThePreviousReleaseGetsItsManualSteps(t *testing.T) {
	t.Parallel()
	check, err := respondingWith(t, `{"findings": [
		{"next": "unpause: use an address that leads to this nsqd alone, which it should also announce"},
		{"next": "start it"}, {"next": "other words", "manual_steps": "create"}
	]}`).Check(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"unpause", "", "create"} {
		if f := check.Findings[i]; f.ManualSteps != want {
			t.Errorf("got %+v, want the steps %q", f, want)
		}
	}
}
