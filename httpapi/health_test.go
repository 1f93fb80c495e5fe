package httpapi_test

import (
	"net/http"
	"testing"

	"github.com/lookupd/lookupd/httpapi"
)

// HAProxy's "option httpchk PATH" sends this request.
func TestProbesAcceptOptions(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	wantStatus := func(path string, want int) {
		t.Helper()
		if a := p.raw("OPTIONS "+path+" HTTP/1.0\r\n\r\n", http.MethodOptions); a.status != want {
			t.Errorf("OPTIONS %s: %d %s, want %d", path, a.status, a.body, want)
		}
	}
	for _, path := range []string{"/ping", "/livez", "/readyz", "/readyz?exclude=quorum"} {
		wantStatus(path, http.StatusOK)
	}
	p.server.SetStopping()
	wantStatus("/readyz", http.StatusServiceUnavailable)
	wantStatus("/livez", http.StatusOK)
}

func TestPeerWhoseFilesLockClientsOutIsNotReady(t *testing.T) {
	t.Parallel()
	p := serveOne(t, func(c *httpapi.Config) { c.Closed = func() bool { return true } })
	if a := p.do("GET /readyz"); a.status != 503 {
		t.Errorf("got %d %s, want 503", a.status, a.body)
	}
}
