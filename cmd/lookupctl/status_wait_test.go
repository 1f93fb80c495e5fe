package main

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestStatusWaitsForVoters(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change func(*api.Status)
		code   int
		reason string
	}{
		"healthy": {change: func(*api.Status) {}},
		"with a non-voter": {change: func(s *api.Status) {
			s.Peers = append(s.Peers, api.PeerStatus{Name: "d", Role: api.RoleNonVoter, Version: "0.1.0"})
		}},
		"with a valid certificate": {change: func(s *api.Status) {
			s.Peers[2].Security.CertificateEnds = time.Now().Add(time.Hour).Unix()
		}},
		"with an expired certificate": {
			func(s *api.Status) { s.Peers[2].Security.CertificateEnds = time.Now().Unix() - 1 },
			exitUnhealthy, "certificate has expired on c",
		},
		"shrunk":    {func(s *api.Status) { s.Peers = s.Peers[:2] }, exitUnhealthy, "2 voters, not 3"},
		"grown":     {func(s *api.Status) { s.Peers = append(s.Peers, s.Peers[0]) }, exitUnhealthy, "4 voters, not 3"},
		"opening":   {func(s *api.Status) { s.Peers[2].Version = "" }, exitUnhealthy, "Still starting: c"},
		"cut off":   {func(s *api.Status) { s.Tolerance = 0 }, exitUnhealthy, "reach each other"},
		"degraded":  {func(s *api.Status) { s.State = api.StateDegraded }, exitUnhealthy, "timed out"},
		"starting":  {func(s *api.Status) { s.State = api.StateStarting }, exitUnhealthy, "timed out"},
		"no quorum": {func(s *api.Status) { s.State = api.StateNoQuorum }, exitNoQuorum, "No quorum"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			status := testutil.HealthyStatus()
			tt.change(status)
			p := newFakePeer(t, map[string]any{"GET /v1/status": status})
			code, out, stderr := call(t, nil, "status", "--wait-voters=3", "--timeout=2s", "-o=json", "-a", p.address)
			if code != tt.code || !strings.Contains(stderr, tt.reason) || !json.Valid([]byte(out)) {
				t.Errorf("exit code %d\n%s%s", code, out, stderr)
			}
		})
	}
}

func TestStatusDoesNotWaitInVain(t *testing.T) {
	t.Parallel()
	p := newFakePeer(t, map[string]any{"GET /v1/status": http.StatusForbidden})
	for flags, want := range map[string]int{
		"--wait-voters=0":         exitUsage,
		"--wait-voters=2":         exitUsage,
		"--wait-voters=3 --local": exitUsage,
		"--wait-voters=3 --watch": exitUsage,
		"--wait-voters=3":         exitFailed,
	} {
		if code, _, stderr := call(t, nil, strings.Fields("status -a "+p.address+" "+flags)...); code != want {
			t.Errorf("%s: exit code %d, want %d\n%s", flags, code, want, stderr)
		}
	}
}

// A peer caches its status for a second, so an earlier one can show a peer that the script has stopped since.
func TestWaitDoesNotPassOnACachedStatus(t *testing.T) {
	t.Parallel()
	expiry := time.Now().Add(time.Second)
	p := newFakePeer(t, map[string]any{"GET /v1/status": http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		status := testutil.HealthyStatus()
		if time.Now().After(expiry) {
			status.State = api.StateDegraded
		}
		_ = json.NewEncoder(w).Encode(status)
	})})
	if code, _, _ := call(t, nil, "status", "--wait-voters=3", "--timeout=500ms", "-a", p.address); code == exitOK {
		t.Error("the wait has passed")
	}
}

func TestWaitOutlastsAPeerThatRestarts(t *testing.T) {
	t.Parallel()
	const failures = 30 // They take longer than the default of --timeout.
	for name, fail := range map[string]func(http.ResponseWriter){
		"no response": func(http.ResponseWriter) { panic(http.ErrAbortHandler) },
		"status 503":  func(w http.ResponseWriter) { w.WriteHeader(http.StatusServiceUnavailable) },
		"status 429":  func(w http.ResponseWriter) { w.WriteHeader(http.StatusTooManyRequests) },
		"degraded":    func(w http.ResponseWriter) { _ = json.NewEncoder(w).Encode(degraded()) },
	} {
		var requests atomic.Int64
		p := newMigrationServer(t, map[string]any{
			"GET /v1/status": http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				if requests.Add(1) <= failures {
					fail(w)
					return
				}
				_ = json.NewEncoder(w).Encode(testutil.HealthyStatus())
			}),
		})
		synctest.Test(t, func(t *testing.T) {
			code, _, stderr := call(t, nil, "status", "--wait-voters=3", "-a", p.address)
			if code != exitOK || requests.Load() <= failures {
				t.Errorf("%s: exit code %d after %d requests\n%s", name, code, requests.Load(), stderr)
			}
		})
	}
}

func TestQuietWaitJudgesByAPeerWithAQuorum(t *testing.T) {
	t.Parallel()
	cutOff := newFakePeer(t, map[string]any{"GET /v1/status": api.Status{State: api.StateNoQuorum}})
	healthy := newFakePeer(t, map[string]any{"GET /v1/status": testutil.HealthyStatus()})
	addresses := cutOff.address + "," + healthy.address
	code, _, _ := call(t, nil, "status", "--wait-voters=4", "-q", "--timeout=2s", "-a", addresses)
	if code != exitUnhealthy {
		t.Errorf("exit code %d, want %d for a healthy cluster of three", code, exitUnhealthy)
	}
}

func TestWaitDoesNotRetryAnUntrustedCertificate(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	code, _, stderr := call(t, nil, "status", "--wait-voters=3", "--timeout=10s", "-a", server.URL)
	if code != exitFailed || strings.Contains(stderr, "Waiting") {
		t.Errorf("exit code %d\n%s", code, stderr)
	}
}

func TestInterruptedWaitDoesNotPass(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	args := []string{"status", "--wait-voters=3", "-a", testutil.FreeAddress(t)}
	streams := output.Streams{Out: io.Discard, Err: io.Discard}
	if code := run(ctx, args, streams, func(string) string { return "" }); code == exitOK {
		t.Error("the wait has passed")
	}
}

func TestShortTimeoutStillAllowsAStatusRequest(t *testing.T) {
	t.Parallel()
	p := newFakePeer(t, map[string]any{"GET /v1/status": testutil.HealthyStatus()})
	// This timeout is shorter than the wait for the peers' cache.
	if code, _, stderr := call(t, nil, "status", "--wait-voters=3", "--timeout=1.4s", "-a", p.address); code != exitOK {
		t.Errorf("exit code %d\n%s", code, stderr)
	}
}

// A script may read only the last line of the error.
func TestWaitThatCutsOffItsOnlyRequestEndsWithOneLine(t *testing.T) {
	t.Parallel()
	// The resolver rejects the empty label of the first name without asking a name server.
	addresses := []string{"gone..invalid:4161"}
	for range 2 {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = listener.Close() })
		addresses = append(addresses, listener.Addr().String()) // This peer is frozen.
	}
	code, _, stderr := call(t, nil, "status", "--wait-voters=3", "--timeout=300ms", "-a", strings.Join(addresses, ","))
	const want = "lookupctl: timed out after 300ms; do not change the next peer yet: no peer has responded\n"
	if code != exitFailed || stderr != want {
		t.Errorf("exit code %d\n%s", code, stderr)
	}
}
