package load

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestFloodReconnectsAndCountsRefusals(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	requests, clients := 0, map[string]bool{}
	addresses := httpServer(t, func(w http.ResponseWriter, r *http.Request) {
		requests++
		clients[r.RemoteAddr] = true
		switch requests {
		case 2:
			w.Header().Set("Connection", "close")
			w.Header().Set("X-Lookupd-Error", "OVERLOADED")
			w.WriteHeader(http.StatusServiceUnavailable)
		case 4:
			panic(http.ErrAbortHandler)
		case 6:
			if len(clients) != 3 {
				t.Errorf("got %d connections, want 3", len(clients))
			}
			cancel()
			<-r.Context().Done()
		}
	})
	job := Flood{Address: addresses[0], Topic: Topic(0), Connections: 1, Sources: 1, From: time.Now(), For: time.Hour}
	want := map[string]int{"OVERLOADED": 1, causeConnection: 1}
	if r := job.run(ctx); r.Ops != 3 || !maps.Equal(r.Causes, want) {
		t.Errorf("got %+v, want 3 good responses and the causes %v", r, want)
	}
}

func TestFloodUsesItsSourcesAndSkipsTheWarmUp(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	const sources = 3
	requests, hosts := 0, map[string]bool{}
	addresses := httpServer(t, func(_ http.ResponseWriter, r *http.Request) {
		host, _, _ := net.SplitHostPort(r.RemoteAddr)
		hosts[host] = true
		requests++
		if len(hosts) == sources && requests > 100 {
			cancel()
		}
	})
	job := Flood{Address: addresses[0], Connections: 6, Sources: sources, From: time.Now().Add(time.Hour), For: 1}
	if r := job.run(ctx); r.Ops != 0 || !errors.Is(ctx.Err(), context.Canceled) {
		t.Errorf("got %+v and %v, want requests from %d addresses that do not count", r, ctx.Err(), sources)
	}
}

func TestStallBlocksTheServer(t *testing.T) {
	const clients = 2
	var written atomic.Int64
	body := strings.Repeat("x", 40_000)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("index") == "7" {
			<-r.Context().Done()
			return
		}
		w.Header().Set("X-Lookupd-Index", "7")
		if _, err := io.WriteString(w, body); err == nil {
			written.Add(1)
		}
	}))
	defer server.Close()
	stalled, err := (&Stall{Address: server.Listener.Addr().String(), Clients: clients}).open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	// Only time can show that the server gets no further.
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	r := stalled.hold(ctx)
	server.Close()
	if r.Failed != 0 || written.Load() > clients*unreadLookups/4 {
		t.Errorf("got %+v and %d responses, want waiting long polls and few responses", r, written.Load())
	}
}

func TestChannelsProbeNeedsTheChannel(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for body, wantFailed := range map[string]int{`{"channels":["` + Channel(0) + `"]}`: 0, `{"channels":[]}`: 1} {
		addresses := httpServer(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) })
		if l := (FloodProbes{}).Channels(ctx, addresses[0]); len(l.Times) != 1 || l.Failed != wantFailed {
			t.Errorf("%s: got %+v, want one request and %d failures", body, l, wantFailed)
		}
	}
}
