package httpapi

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/httpapi/internal/auth"
	"github.com/lookupd/lookupd/internal/logring"
)

// logOnly is a process that has nothing but a log.
type logOnly struct {
	process
	ring *logring.Ring
}

func (p logOnly) Log() *logring.Ring { return p.ring }

func TestLogFollowerIsToldOfASingleSkippedLine(t *testing.T) {
	ring := logring.New(2, 1<<10)
	_, next := ring.Last(0)
	for i := range 3 {
		fmt.Fprintln(ring, "line", i)
	}
	closing := make(chan struct{})
	close(closing)
	admins := auth.New(auth.Config{AdminCIDR: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
	handlers := &processHandlers{process: logOnly{ring: ring}, auth: admins, closing: closing}
	response := httptest.NewRecorder()
	fromAdmin := &http.Request{Host: "localhost", RemoteAddr: "127.0.0.1:1"}
	handlers.follow(response, &request{Request: fromAdmin}, next)
	if got := response.Body.String(); !strings.HasPrefix(got, "... 1 ") || !strings.HasSuffix(got, "line 1\nline 2\n") {
		t.Errorf("got %q, want a notice and the last two lines", got)
	}
}
