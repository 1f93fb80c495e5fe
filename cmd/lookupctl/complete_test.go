package main

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
)

func TestCompletionSuggestsPeers(t *testing.T) {
	t.Parallel()
	p := newClusterPeer(t)
	env := map[string]string{}
	for line, want := range map[string]string{
		"peer show ":       "a\nb\nc\n",
		"leader transfer ": "a\nb\nc\n",
		"peer remove b":    "b\n",
	} {
		args := append([]string{"__complete", "-a", p.address}, strings.Fields(line)...)
		if strings.HasSuffix(line, " ") {
			args = append(args, "")
		}
		_, out, _ := call(t, env, args...)
		if !strings.HasPrefix(out, want) {
			t.Errorf("%q: %q, want %q", line, out, want)
		}
	}
	closed := testutil.FreeAddress(t)
	if _, out, _ := call(t, env, "__complete", "-a", closed, "peer", "show", ""); !strings.HasPrefix(out,
		":4") {
		t.Errorf("without a peer: %q", out)
	}
}

// TestCompletionTimesOutAndUsesStaleReads: completion has a timeout of its own, whatever --timeout says.
func TestCompletionTimesOutAndUsesStaleReads(t *testing.T) {
	t.Parallel()
	hanging := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-hanging }))
	defer server.Close()
	defer close(hanging)
	env := map[string]string{"LOOKUPD_ADDR": server.Listener.Addr().String()}
	if code, out, _ := call(t, env, "__complete", "--timeout=1h", "lookup", ""); code != exitOK ||
		strings.Contains(out, "orders") {
		t.Errorf("exit code %d: %s", code, out)
	}
	p := newClusterPeer(t)
	p.responses["GET /topics?consistency=stale"] = p.responses["GET /topics"]
	p.responses["GET /channels?consistency=stale&topic=orders"] = p.responses["GET /channels?topic=orders"]
	p.responses["GET /lookup?consistency=stale&topic=orders"] = p.responses["GET /lookup?topic=orders"]
	env["LOOKUPD_ADDR"] = p.address
	for args, want := range map[string][]string{
		"lookup ": {"orders", "payments"}, "peer remove ": {"a", "b", "c"}, "log-level ": logLevels,
		"channel delete ": {"orders", "payments"}, "channel delete orders ": {"c1", "c2"},
		"channel delete unknown ": nil,
		"topic tombstone orders ": {"n1:4151"}, "topic tombstone orders n2": nil,
		"topic delete orders ": nil, "channel delete orders c1 ": nil, "lookup orders ": nil,
	} {
		_, out, _ := call(t, env, append([]string{"__complete"}, strings.Split(args, " ")...)...)
		names, _, _ := strings.Cut(out, ":4\n") // cobra's word that names of files do not fit
		if got := strings.Fields(names); !slices.Equal(got, want) {
			t.Errorf("%q: %q, want %q", args, got, want)
		}
	}
}
