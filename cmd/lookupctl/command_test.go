package main

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
)

func TestLongOptions(t *testing.T) {
	t.Parallel()
	got := longOptions([]string{
		"-address", "x", "-o", "json", "-o=json", "--stale", "-timeout=1s", "-", "--",
		"-address",
	})
	want := []string{"--address", "x", "-o", "json", "-o=json", "--stale", "--timeout=1s", "-", "--", "-address"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// watched runs a command line until it has asked a peer so many times.
func watched(t *testing.T, s output.Streams, times int, args ...string) (code int, out string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	asked := 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if asked++; asked > times {
			cancel()
		}
		if asked == 2 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintf(w, `{"topics":["t%d"]}`, asked)
	}))
	defer server.Close()
	var outBuf, errBuf bytes.Buffer
	s.Out, s.Err = &outBuf, &errBuf
	code = run(ctx, append(args, "-a", server.Listener.Addr().String()), s, func(string) string { return "" })
	return code, outBuf.String() + errBuf.String()
}

func TestWatchRefreshesAfterErrors(t *testing.T) {
	t.Parallel()
	code, out := watched(t, output.Streams{}, 3, "topics", "--watch=100ms", "-o", "name")
	if code != exitOK || !strings.HasPrefix(out, "t1\nlookupctl: ") ||
		!strings.HasSuffix(out, "answered with HTTP status 503: check that it is the HTTP address of lookupd\nt3\n") {
		t.Errorf("exit code %d: %q", code, out)
	}
	code, out = watched(t, output.Streams{OutTerminal: true}, 1, "topics", "-watch=100ms", "-o", "name")
	if code != exitOK || !strings.HasPrefix(out, "\x1b[H\x1b[2J") || !strings.HasSuffix(out, ", every 100ms\n\nt1\n") {
		t.Errorf("exit code %d: %q", code, out)
	}
	for _, bad := range []string{"--watch=1ms", "--watch=-1s", "--watch=soon"} {
		if code, _, stderr := call(t, nil, "topics", bad); code != exitUsage {
			t.Errorf("%s: exit code %d: %s", bad, code, stderr)
		}
	}
	for _, command := range []string{"status", "check", "peers", "topics", "channels", "producers", "lookup"} {
		if code, out, _ := call(t, nil, command, "--help"); code != exitOK ||
			!strings.Contains(out, "--watch duration[=2s]") {
			t.Errorf("%s cannot be watched: %s", command, out)
		}
	}
}

func TestInvalidInputIsRefusedBeforeAnyChange(t *testing.T) {
	t.Parallel()
	p := newClusterPeer(t)
	p.responses["GET /v1/nsqds"] = api.NSQDs{}
	for args, want := range map[string]string{
		"topics --without a --without b": `already has "a"`,
		"channel delete -y orders ":      "invalid name",
		"topic create a/b --dry-run":     "invalid name",
		"nsqd undrain n9:1 --dry-run":    "not connected",
	} {
		code, _, stderr := call(t, nil, append(strings.Split(args, " "), "-a", p.address)...)
		if code == exitOK || !strings.Contains(stderr, want) || len(p.changes()) > 0 {
			t.Errorf("%s: exit code %d after %v: %s", args, code, p.changes(), stderr)
		}
	}
}
