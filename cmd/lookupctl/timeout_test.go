package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

// hang is a handler that never responds.
func hang(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func TestWaitingCommandGivesAFrozenPeerNoShareOfItsTimeout(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"nsqd drain --wait nsqd:4150", "migrate verify", "migrate cutover --dry-run"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			var requests atomic.Int64
			frozen := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if requests.Add(1) > 1 { // One slow request shows the limit, and keeps the test quick.
					w.WriteHeader(http.StatusServiceUnavailable)
					return
				}
				select {
				case <-r.Context().Done():
				case <-time.After(defaultTimeout):
					t.Errorf("the first of two peers gets more than %v", defaultTimeout)
					w.WriteHeader(http.StatusServiceUnavailable)
				}
			}))
			defer frozen.Close()
			n := newMigratingNSQD(t, "new:4160", "old:4160")
			args := append(strings.Fields(command), "--timeout=1h", "-a", frozen.URL+","+n.current.address)
			if args[0] == "migrate" {
				args = append(args, "--file", n.file)
			} else {
				n.current.responses["PUT /v1/nsqds/nsqd:4150?drain=true"] = struct{}{}
				n.current.responses["GET /v1/nsqds"] = inTurn(
					api.NSQDs{NSQDs: []registry.NSQD{{Announced: "nsqd:4150"}}},
					api.NSQDs{Away: []registry.AwayNSQD{{ID: "nsqd:4150", Drained: true}}})
			}
			if code, out, stderr := call(t, nil, args...); code != exitOK {
				t.Errorf("exit code %d: %s%s", code, out, stderr)
			}
		})
	}
}

func TestTimeoutOfDrainCoversTheRequestsBeforeTheWait(t *testing.T) {
	t.Parallel()
	p := newFakePeer(t, map[string]any{
		"GET /v1/nsqds": api.NSQDs{NSQDs: []registry.NSQD{{Announced: "nsqd:4150"}}},
		"GET /v1/topics?limit=1&without=nsqd%3A4150": http.HandlerFunc(hang),
		"PUT /v1/nsqds/nsqd:4150?drain=true":         struct{}{},
	})
	code, out, stderr := call(t, nil, "nsqd", "drain", "--wait", "--timeout=300ms", "nsqd:4150", "-a", p.address)
	if code != exitFailed || len(p.changes()) > 0 {
		t.Errorf("exit code %d after %v: %s%s", code, p.changes(), out, stderr)
	}
}

func TestCutoverChangesNothingAfterItsTimeout(t *testing.T) {
	t.Parallel()
	n := newMigratingNSQD(t, "new:4160", "old:4160")
	// The command waits for the peer to check the nsqd, which it never does.
	peer := api.PeerStatus{Name: "new", TCPAddress: "new:4160", Coverage: &api.RepairCoverage{Unchecked: 1}}
	n.current.responses["GET /v1/status"] = api.Status{Peers: []api.PeerStatus{peer}}
	code, printed := n.call(t, "", "migrate cutover --yes --ignore-clients --timeout=3s")
	if code != exitFailed || len(n.changes()) > 0 || !strings.Contains(printed, "timed out after 3s") {
		t.Errorf("exit code %d after %v: %s", code, n.changes(), printed)
	}
}

// The checks take 1.5 s, and the change a second more.
func TestTimeoutDoesNotCutOffTheChangeOfACutover(t *testing.T) {
	t.Parallel()
	n := newMigratingNSQD(t, "new:4160", "old:4160")
	code, printed := n.call(t, "y", "migrate cutover --timeout=2s")
	if got := n.lookupds(t); code != exitOK || len(got) != 1 {
		t.Errorf("exit code %d with the list %v: %s", code, got, printed)
	}
}
