package main

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
)

// newRestorePeer returns a peer that has only the topic "old" at index 5, and the arguments that replace it with "new".
func newRestorePeer(t *testing.T) (p *fakePeer, args []string) {
	t.Helper()
	p = newFakePeer(t, map[string]any{
		"GET /v1/snapshot":           snapshotAt(t, "one", 5, create("old")...),
		"POST /v1/prune":             api.Outcome{Changed: []api.Name{{Topic: "old"}}},
		"POST /v1/import":            struct{}{},
		"POST /v1/snapshot/restored": struct{}{},
	})
	return p, []string{"snapshot", "restore", "--replace", saveFile(t, snapshotAt(t, "one", 9, create("new")...))}
}

func TestRestoreNeedsConsent(t *testing.T) {
	t.Parallel()
	p, args := newRestorePeer(t)
	wantNoChangeWithoutConsent(t, p, args...)
	for _, flags := range [][]string{nil, {"--dry-run", "-y"}} {
		_, out, _ := callAtTerminal(t, "n\n", slices.Concat(args, flags, []string{"-a", p.address})...)
		if out != "+ new\n- old\n" {
			t.Errorf("with the flags %q, the preview is %q", flags, out)
		}
	}
}

func TestRestorePreviewSaysHowMuchItOmits(t *testing.T) {
	t.Parallel()
	var names []string
	for i := range 20 {
		names = append(names, fmt.Sprint("t", i))
	}
	p, _ := newRestorePeer(t)
	path := saveFile(t, snapshotOf(t, "one", create(names...)...))
	for format, want := range map[string]string{"table": "and 1 more; -o wide shows all\n", "wide": "- old\n"} {
		_, out, _ := call(t, nil, "snapshot", "restore", path, "--replace", "--dry-run", "-o", format, "-a", p.address)
		if !strings.HasSuffix(out, want) {
			t.Errorf("-o %s ends without %q:\n%s", format, want, out)
		}
	}
}

func TestRestoreDeletesUnconditionallyOnlyWithForce(t *testing.T) {
	t.Parallel()
	const creation = `{"create":[{"topic":"new","channels":null}],"delete":null}`
	for flag, want := range map[string][]string{
		"--force=false": {`{"names":[{"topic":"old"}],"listed_at":5}`, creation, ""},
		"--force":       {`{"create":null,"delete":[{"topic":"old","channels":null}]}`, creation, ""},
	} {
		// The condition must be that nobody has used the name since the operator saw it in the preview.
		p, args := newRestorePeer(t)
		later := snapshotAt(t, "one", 7, create("old")...)
		code, stderr := callSlowly(t, p, append(args, flag), "GET /v1/snapshot", later)
		if code != exitOK || !slices.Equal(p.bodies, want) || strings.Contains(stderr, "Skipped") {
			t.Errorf("%s: exit code %d, sent %q, want %q: %s", flag, code, p.bodies, want, stderr)
		}
	}
}

func TestRestoreStopsAtTheFirstFailure(t *testing.T) {
	t.Parallel()
	whole := snapshotOf(t, "one", create("old")...)
	for name, test := range map[string]struct {
		request  string
		response any
		sent     []string
	}{
		"the state is refused":   {request: "GET /v1/snapshot", response: http.StatusConflict},
		"the state is cut short": {request: "GET /v1/snapshot", response: whole[:len(whole)-1]},
		"the deletion fails":     {"POST /v1/prune", http.StatusConflict, []string{"POST /v1/prune"}},
		"the creation fails": {
			"POST /v1/import", http.StatusConflict, []string{"POST /v1/prune", "POST /v1/import"},
		},
	} {
		p, args := newRestorePeer(t)
		code, stderr := callSlowly(t, p, args, test.request, test.response)
		if code != exitFailed || !slices.Equal(p.changes(), test.sent) {
			t.Errorf("%s after the prompt: exit code %d, sent %q: %s", name, code, p.changes(), stderr)
		}

		p, args = newRestorePeer(t)
		p.responses[test.request] = test.response
		code, _, stderr = call(t, nil, append(args, "-y", "-a", p.address)...)
		if code != exitFailed || !slices.Equal(p.changes(), test.sent) {
			t.Errorf("%s: exit code %d, sent %q: %s", name, code, p.changes(), stderr)
		}
	}
}

func TestRestoreCountsOnlyWhatTheClusterHasDeleted(t *testing.T) {
	t.Parallel()
	p, args := newRestorePeer(t)
	p.responses["GET /v1/snapshot"] = snapshotOf(t, "one", create("a/c", "b", "c")...)
	p.responses["POST /v1/prune"] = api.Outcome{
		Changed: []api.Name{{Topic: "a", Channel: "c"}, {Topic: "b"}, {Topic: "c"}}, Skipped: []api.Name{{Topic: "a"}},
	}
	_, out, stderr := call(t, nil, append(args, "-y", "-a", p.address)...)
	if out != "Restored: 3 changes made.\n" || !strings.Contains(stderr, "Skipped 1 change,") {
		t.Errorf("got %s%s", out, stderr)
	}
}
