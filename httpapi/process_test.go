package httpapi_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/logring"
)

// fakeProcess has three settings, and a ring that holds 50 lines.
type fakeProcess struct{ ring *logring.Ring }

func newFakeProcess() fakeProcess { return fakeProcess{logring.New(50, 1<<20)} }

func (fakeProcess) Settings() []api.Setting {
	return []api.Setting{
		{Name: "admin-token-file", Value: "/etc/lookupd/token", Origin: "environment LOOKUPD_ADMIN_TOKEN_FILE"},
		{Name: "data-path", Value: "/data", Origin: "flag"},
		{Name: "log-level", Value: "info", Origin: "default"},
	}
}

func (fakeProcess) SetLogLevel(name, _ string) (string, error) {
	if name != "debug" {
		return "info", fmt.Errorf("%w %q", httpapi.ErrUnknownLevel, name)
	}
	return "info", nil
}

func (p fakeProcess) Log() *logring.Ring { return p.ring }

func (p fakeProcess) say(lines ...string) {
	for _, line := range lines {
		_, _ = p.ring.Write([]byte(line + "\n")) // Writing to the ring cannot fail.
	}
}

func withProcess(p fakeProcess) func(*httpapi.Config) {
	return func(c *httpapi.Config) { c.Process = p }
}

var processRequests = []string{"GET /v1/config", "PUT /v1/log-level?level=debug", "GET /v1/logs", "GET /v1/bundle"}

func TestProcessResponsesMatchGoldenFiles(t *testing.T) {
	t.Parallel()
	p := serveOne(t, withProcess(newFakeProcess()))
	for name, request := range map[string]string{
		"config": "GET /v1/config", "log_level": "PUT /v1/log-level?level=debug",
	} {
		a := p.do(request)
		if a.status != 200 || a.header.Get("Content-Type") != jsonType {
			t.Fatalf("%d %v %s", a.status, a.header, a.body)
		}
		golden(t, name, a.body)
	}
}

func TestProcessIsForAdmins(t *testing.T) {
	t.Parallel()
	far := serveRemote(t, withProcess(newFakeProcess()))
	for _, request := range processRequests {
		if a := far.do(request); a.status != 403 || !contains(a.body, `"code":"FORBIDDEN"`) {
			t.Errorf("%s: %d %s", request, a.status, a.body)
		}
	}
	if a := serveOne(t).do("GET /v1/config"); a.status != 404 {
		t.Errorf("without a process to look into: %d %s", a.status, a.body)
	}
	var logged lockedBuffer
	p := serveOne(t, withProcess(newFakeProcess()), func(c *httpapi.Config) {
		c.Logger = slog.New(slog.NewTextHandler(&logged, nil))
	})
	for _, request := range processRequests {
		p.do(request)
		if _, target, _ := strings.Cut(request, " "); strings.Count(logged.String(),
			target+" ")+strings.Count(logged.String(), `"`+target+`"`) != 1 {
			t.Errorf("%s is not logged once:\n%s", request, logged.String())
		}
	}
}

func TestBadProcessRequests(t *testing.T) {
	t.Parallel()
	p := serveOne(t, withProcess(newFakeProcess()))
	for request, want := range map[string]string{
		"PUT /v1/log-level":              "400 INVALID_ARG_LEVEL",
		"PUT /v1/log-level?level=loud":   "400 INVALID_ARG_LEVEL",
		"PUT /v1/log-level?level=%zz":    "400 INVALID_REQUEST",
		"GET /v1/log-level":              "405 METHOD_NOT_ALLOWED",
		"POST /v1/config":                "405 METHOD_NOT_ALLOWED",
		"POST /v1/bundle":                "405 METHOD_NOT_ALLOWED",
		"GET /v1/logs?lines=-1":          "400 INVALID_ARG_LINES",
		"GET /v1/logs?lines=10001":       "400 INVALID_ARG_LINES",
		"GET /v1/logs?lines=x":           "400 INVALID_ARG_LINES",
		"GET /v1/logs?lines=99999999999": "400 INVALID_ARG_LINES",
		"GET /v1/logs?follow=%zz":        "400 INVALID_REQUEST",
		"GET /v1/logs?follow=maybe":      "400 INVALID_REQUEST",
	} {
		status, code, _ := strings.Cut(want, " ")
		if a := p.do(request); fmt.Sprint(a.status) != status || !contains(a.body, `"code":"`+code+`"`) {
			t.Errorf("%s: %d %s, want %s", request, a.status, a.body, want)
		}
	}
	if a := p.do("GET /v1/logs?lines=x"); !contains(a.body, `"message":"\"x\" is not from 0 to 10000"`) {
		t.Errorf("the message says its code again: %s", a.body)
	}
	if a := p.do("PUT /v1/log-level?level=debug", "Origin: http://evil.example"); a.status != 403 {
		t.Errorf("from another site: %d %s", a.status, a.body)
	}
}

func TestLogsReturnsRecentLines(t *testing.T) {
	t.Parallel()
	process := newFakeProcess()
	p := serveOne(t, withProcess(process))
	process.say("one", "two", "three")
	for request, want := range map[string]string{
		"GET /v1/logs": "one\ntwo\nthree\n", "GET /v1/logs?lines=2": "two\nthree\n", "GET /v1/logs?lines=0": "",
		"GET /v1/logs?lines=1&follow=false": "three\n",
	} {
		if a := p.do(request); a.status != 200 || a.body != want ||
			a.header.Get("Content-Type") != "text/plain; charset=utf-8" {
			t.Errorf("%s: %d %q %v", request, a.status, a.body, a.header)
		}
	}
}

// following reads the log of p line by line until the test ends.
func following(t *testing.T, p *peer, query string, headers ...string) *bufio.Reader {
	t.Helper()
	conn := p.dial()
	t.Cleanup(func() { _ = conn.Close() })
	header := strings.Join(append(headers, "Host: "+p.addr), "\r\n")
	if _, err := fmt.Fprintf(conn, "GET /v1/logs?follow%s HTTP/1.1\r\n%s\r\n\r\n", query, header); err != nil {
		t.Fatal(err)
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatal(err, response)
	}
	return bufio.NewReader(response.Body)
}

func nextLine(t *testing.T, r *bufio.Reader, want string) {
	t.Helper()
	if line, err := r.ReadString('\n'); err != nil || line != want+"\n" {
		t.Fatalf("%q %v, want %q", line, err, want)
	}
}

func TestLogsFollowStreamsNewLines(t *testing.T) {
	t.Parallel()
	process := newFakeProcess()
	p := serveOne(t, withProcess(process))
	process.say("before", "last")
	r := following(t, p, "&lines=1")
	nextLine(t, r, "last")
	process.say("then")
	nextLine(t, r, "then")
	process.say("and", "on")
	nextLine(t, r, "and")
	nextLine(t, r, "on")
	for range 7 { // This reaches the limit of eight followers.
		following(t, p, "")
	}
	if a := p.do("GET /v1/logs?follow"); a.status != 503 || !contains(a.body, "OVERLOADED") {
		t.Errorf("one too many: %d %s", a.status, a.body)
	}
	if a := p.do("GET /v1/logs"); a.status != 200 {
		t.Errorf("who does not follow: %d %s", a.status, a.body)
	}
}

func TestSlowLogFollowerIsToldOfSkippedLines(t *testing.T) {
	t.Parallel()
	process := newFakeProcess()
	p := serveOne(t, withProcess(process))
	r := following(t, p, "&lines=0")
	const count = 50_000
	long := strings.Repeat("x", 1000)
	for i := range count { // These 50 MB exceed the socket buffers.
		process.say(fmt.Sprint(long, " ", i))
	}
	lost, got := 0, 0
	for last := ""; !strings.HasSuffix(last, fmt.Sprintln(count-1)); got++ {
		line, err := r.ReadString('\n')
		if err != nil {
			t.Fatalf("%v after %q", err, last)
		}
		var n int
		if _, err := fmt.Sscanf(line, "... %d lines are lost", &n); err == nil {
			lost += n
			got--
		}
		last = line
	}
	if lost == 0 || lost+got != count {
		t.Errorf("%d lines came and %d are told to be lost, of %d", got, lost, count)
	}
}

func TestCloseEndsLogStreams(t *testing.T) {
	t.Parallel()
	process := newFakeProcess()
	p := serveOne(t, withProcess(process))
	process.say("one")
	r := following(t, p, "")
	nextLine(t, r, "one")
	if err := p.close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := r.ReadString('\n'); !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Error(err)
	}
}

func TestLogStreamEndsWhenItsTokenIsRevoked(t *testing.T) {
	t.Parallel()
	process, tokens := newFakeProcess(), newTokenSet(revokedToken, goodToken)
	p := serveRemote(t, withProcess(process), func(c *httpapi.Config) { c.Tokens.Admin = tokens.current })
	revoked, valid := following(t, p, "", bearer(revokedToken)), following(t, p, "", bearer(goodToken))
	process.say("before")
	nextLine(t, revoked, "before")
	nextLine(t, valid, "before")
	tokens.replace(goodToken)
	process.say("after")
	nextLine(t, valid, "after")
	nextLine(t, revoked, "... the admin token is no longer accepted")
	if line, err := revoked.ReadString('\n'); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %q (%v), want an aborted response", line, err)
	}
}
