package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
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
