package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/store/raftlog"
)

func TestMain(m *testing.M) {
	raftlog.CheckIfAsked()
	m.Run()
}

// call runs a command line and returns its exit code and output.
func call(t *testing.T, env map[string]string, args ...string) (code int, out, stderr string) {
	t.Helper()
	return callWith(t, output.Streams{}, env, args...)
}

// callAtTerminal is call by somebody at a terminal who types text.
func callAtTerminal(t *testing.T, text string, args ...string) (code int, out, stderr string) {
	t.Helper()
	return callWith(t, output.Streams{In: strings.NewReader(text), InTerminal: true}, nil, args...)
}

func callWith(t *testing.T, s output.Streams, env map[string]string, args ...string) (code int, out, stderr string) {
	t.Helper()
	var outBuf, errBuf bytes.Buffer
	s.Out, s.Err = &outBuf, &errBuf
	code = run(context.Background(), args, s, func(key string) string { return env[key] })
	return code, outBuf.String(), errBuf.String()
}

// peer answers each path with a status and a body.
func peer(t *testing.T, status int, responses map[string]any) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, ok := responses[r.URL.RequestURI()]
		if !ok {
			w.WriteHeader(http.StatusTeapot)
			return
		}
		if strings.Contains(r.URL.RawQuery, "stale") {
			w.Header().Set("X-Lookupd-Stale-Ms", "120")
		}
		if code, ok := body.(emptyWith); ok {
			w.Header().Set("X-Lookupd-Error", string(code))
			w.WriteHeader(status)
			return
		}
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(body)
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// emptyWith is an answer of /lookup or /nodes that has its code in a header.
type emptyWith string

// fakePeer answers "METHOD /path?query" and notes what it was asked.
type fakePeer struct {
	address   string
	responses map[string]any // a number is a status with the error of failAs

	mu     sync.Mutex
	asked  []string
	tokens []string
	bodies []string // of what changes something
}

const failAs = `{"code":"WOULD_LOSE_QUORUM","message":"the remaining peers would have no quorum ` +
	`(voters 3 -> 2, of which 1 up: no quorum)","hint":"start the peers that are down"}`

func newFakePeer(t *testing.T, responses map[string]any) *fakePeer {
	t.Helper()
	p := &fakePeer{responses: responses}
	server := httptest.NewServer(p)
	t.Cleanup(server.Close)
	p.address = server.Listener.Addr().String()
	return p
}

func (p *fakePeer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	request := r.Method + " " + r.URL.RequestURI()
	text, _ := io.ReadAll(r.Body) // of a test
	p.mu.Lock()
	if r.Method != http.MethodGet {
		p.bodies = append(p.bodies, string(text))
	}
	p.asked = append(p.asked, request)
	p.tokens = append(p.tokens, r.Header.Get("Authorization"))
	response := p.responses[request]
	p.mu.Unlock()
	switch body := response.(type) {
	case nil:
		w.WriteHeader(http.StatusTeapot)
	case int:
		w.WriteHeader(body)
		_, _ = io.WriteString(w, failAs)
	case []byte:
		_, _ = w.Write(body)
	case http.HandlerFunc:
		body(w, r)
	default:
		w.Header()["X-Lookupd-Index"] = []string{"17"}
		_ = json.NewEncoder(w).Encode(body)
	}
}

// inTurn gives each request the next response, and fails those that follow.
func inTurn(responses ...any) http.HandlerFunc {
	var served atomic.Int64
	return func(w http.ResponseWriter, _ *http.Request) {
		if i := int(served.Add(1)) - 1; i < len(responses) {
			_ = json.NewEncoder(w).Encode(responses[i])
			return
		}
		w.WriteHeader(http.StatusInternalServerError)
	}
}

// respond replaces the response to a request while a command runs.
func (p *fakePeer) respond(request string, response any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.responses[request] = response
}

// changes returns what changed something.
func (p *fakePeer) changes() (changes []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, request := range p.asked {
		if !strings.HasPrefix(request, "GET ") {
			changes = append(changes, request)
		}
	}
	return changes
}

func TestDevNullIsNotATerminal(t *testing.T) {
	t.Parallel()
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	if isTerminal(null) {
		t.Error("it counts as a terminal, so that cron is asked and never told of --yes")
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
