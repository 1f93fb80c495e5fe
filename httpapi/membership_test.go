package httpapi_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/lookupd/lookupd/cluster"
)

func TestOperationsAreForAdmins(t *testing.T) {
	t.Parallel()
	far := serveRemote(t)
	for _, request := range []string{
		"DELETE /v1/peers/b", "DELETE /v1/peers/b?dry_run", "POST /v1/leader/transfer",
		"POST /v1/leader/transfer?dry_run",
	} {
		if a := far.do(request); a.status != 403 || !contains(a.body, `"code":"FORBIDDEN"`) ||
			!contains(a.body, "admin token") {
			t.Errorf("%s: %d %s", request, a.status, a.body)
		}
	}
	p := serveOne(t)
	for _, test := range []struct {
		request, code, allow string
		status               int
	}{
		{"GET /v1/peers/b", "METHOD_NOT_ALLOWED", "DELETE", 405},
		{"GET /v1/leader/transfer", "METHOD_NOT_ALLOWED", "POST", 405},
		{"POST /v1/autopilot", "METHOD_NOT_ALLOWED", "GET, HEAD", 405},
		{"DELETE /v1/peers/needed", "WOULD_LOSE_QUORUM", "", 409},
		{"DELETE /v1/peers/b?dry_run=%zz", "INVALID_REQUEST", "", 400},
		{"DELETE /v1/peers/needed?force=false", "WOULD_LOSE_QUORUM", "", 409},
		{"DELETE /v1/peers/needed?force=no", "INVALID_REQUEST", "", 400},
		{"DELETE /v1/peers/b?dry_run=maybe", "INVALID_REQUEST", "", 400},
		{"POST /v1/leader/transfer?dry_run=maybe", "INVALID_REQUEST", "", 400},
		{"POST /v1/leader/transfer?timeout=5", "INVALID_REQUEST", "", 400},
		{"DELETE /v1/peers/b?timeout=-1s", "INVALID_REQUEST", "", 400},
		{"DELETE /v1/peers/slow?timeout=50ms", "NO_QUORUM", "", 503},
	} {
		a := p.do(test.request)
		if a.status != test.status || !contains(a.body, `"code":"`+test.code+`"`) ||
			a.header.Get("Allow") != test.allow {
			t.Errorf("%s: %d %s %v", test.request, a.status, a.body, a.header)
		}
	}
	if a := p.do("DELETE /v1/peers/needed"); !contains(a.body, "of which 1 up: no quorum") {
		t.Errorf("the refusal does not say what would be: %s", a.body)
	}
	if a := p.do("DELETE /v1/peers/needed?force"); a.status != 200 || a.header.Get("X-Lookupd-Index") != "17" {
		t.Errorf("forced: %d %s %v", a.status, a.body, a.header)
	}
}

func TestOperationsRefusedByTheCluster(t *testing.T) {
	t.Parallel()
	for err, code := range map[error]string{
		cluster.ErrUnknownPeer:   "404 PEER_NOT_FOUND",
		cluster.ErrAmbiguousName: "409 AMBIGUOUS_NAME",
		cluster.ErrLastVoter:     "409 LAST_VOTER",
		cluster.ErrNotVoter:      "409 NOT_A_VOTER",
		cluster.ErrPeerDown:      "409 PEER_DOWN",
		cluster.ErrNoSuccessor:   "409 NO_SUCCESSOR",
		cluster.ErrNoQuorum:      "503 NO_QUORUM",
	} {
		n := newFakeCluster(t, "a").peers[0]
		n.fail = fmt.Errorf("asked the leader: %w", err)
		p := serve(t, n)
		for _, request := range []string{"DELETE /v1/peers/b", "POST /v1/leader/transfer?to=b", "GET /v1/autopilot"} {
			a := p.do(request)
			var e v1Error
			if err := json.Unmarshal([]byte(a.body), &e); err != nil {
				t.Fatalf("%v in %s", err, a.body)
			}
			if got := fmt.Sprint(a.status, " ", e.Code); got != code || e.Hint == "" || e.Message == "" {
				t.Errorf("%s: %s %+v, want %s", request, got, e, code)
			}
		}
	}
}
