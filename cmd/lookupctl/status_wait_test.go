package main

import (
	"encoding/json"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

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
