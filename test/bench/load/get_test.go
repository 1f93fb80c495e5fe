package load

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

// httpServer returns the address of a server that calls handle for one request at a time.
func httpServer(t *testing.T, handle http.HandlerFunc) []string {
	t.Helper()
	var mu sync.Mutex
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		handle(w, r)
	}))
	t.Cleanup(server.Close)
	return []string{server.Listener.Addr().String()}
}

func TestGetChecksLength(t *testing.T) {
	body := strings.Repeat("x", 300_000)
	addresses := httpServer(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, body)
		if r.FormValue("topic") == Topic(2) {
			_, _ = io.WriteString(w, "x")
		}
	})
	job := Get{Addresses: addresses, Connections: 1, Path: "/?topic=", Topics: 4, Once: true, Length: len(body)}
	if r := job.run(); r.Ops != 3 || r.Failed != 1 {
		t.Errorf("got %+v, want 1 of 4 failed", r)
	}
}

func TestSweepRequestsEachTopicOnce(t *testing.T) {
	const topics, connections = 10, 4
	requests, clients := map[string]int{}, map[string]bool{}
	addresses := httpServer(t, func(w http.ResponseWriter, r *http.Request) {
		if clients[r.RemoteAddr] = true; len(clients) > connections {
			t.Error("the sweeper has not kept its connections")
		}
		requests[r.FormValue("topic")]++
		_, _ = io.WriteString(w, strings.Repeat("x", requests[r.FormValue("topic")]))
	})
	s := NewSweeper(Get{
		Addresses: addresses, Connections: connections, Path: "/?topic=", Topics: topics, Contains: "x",
	})
	defer s.Close()
	for sweep := 1; sweep <= 2; sweep++ {
		if r := s.Sweep(sweep); r.Ops != topics || r.Failed != 0 {
			t.Errorf("sweep %d: got %+v, want %d successes", sweep, r, topics)
		}
	}
	if r := s.Sweep(1); r.Failed != topics {
		t.Errorf("got %+v for wrong responses, want %d failures", r, topics)
	}
}
