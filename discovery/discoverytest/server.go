// Package discoverytest has a lookupd for tests of programs that use NSQ.
//
//	lookupd := discoverytest.NewServer()
//	defer lookupd.Close()
//	lookupd.Set("orders", "127.0.0.1:4150")
//
// Give lookupd.URL to the program. Its nsqds are those of the test: real ones need not know the server.
package discoverytest

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"time"
)

// Server serves lookups, long polls and watches as lookupd does.
type Server struct {
	*httptest.Server
	closing context.Context // closing is done once Close has been called.

	mu      sync.Mutex
	topics  map[string][]string // TCP addresses of nsqds
	index   int
	changed chan struct{} // closed by the next Set
}

// NewServer starts a Server that knows no topic.
func NewServer() *Server {
	closing, cancel := context.WithCancel(context.Background())
	s := &Server{closing: closing, topics: map[string][]string{}, index: 1, changed: make(chan struct{})}
	s.Server = httptest.NewUnstartedServer(http.HandlerFunc(s.serve))
	s.Listener = notifyingListener{s.Listener, cancel}
	s.Start()
	return s
}

// notifyingListener reports when the server begins to close, because httptest then waits for all requests to end.
type notifyingListener struct {
	net.Listener
	onClose func()
}

func (l notifyingListener) Close() error {
	defer l.onClose()
	return l.Listener.Close()
}

// Set says which nsqds, as host:port, have the topic from now on.
func (s *Server) Set(topic string, nsqds ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.topics[topic] = nsqds
	s.index++
	close(s.changed)
	s.changed = make(chan struct{})
}

// state is a list of nsqds at one index.
type state struct {
	addresses []string // addresses is sorted.
	index     string
	changed   <-chan struct{} // changed is closed when the index is outdated.
}

// read returns the nsqds of a topic, or those of all topics.
func (s *Server) read(topic string, allTopics bool) state {
	s.mu.Lock()
	defer s.mu.Unlock()
	var addresses []string
	for name, nsqds := range s.topics {
		if allTopics || name == topic {
			addresses = append(addresses, nsqds...)
		}
	}
	slices.Sort(addresses)
	return state{slices.Compact(addresses), strconv.Itoa(s.index), s.changed}
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(s.closing, cancel)()
	if r.URL.Path == "/v1/watch" {
		s.watch(ctx, w, r)
	} else {
		s.lookup(ctx, w, r)
	}
}

type producer struct {
	BroadcastAddress string `json:"broadcast_address"`
	Hostname         string `json:"hostname"`
	TCPPort          int    `json:"tcp_port"`
}

// lookup serves /lookup, /nodes and /v1/nsqds with one document that has the fields of all three.
func (s *Server) lookup(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	query, allTopics := r.URL.Query(), r.URL.Path != "/lookup"
	current := s.read(query.Get("topic"), allTopics)
	if wait, _ := time.ParseDuration(query.Get("wait")); query.Get("index") == current.index {
		select {
		case <-current.changed:
		case <-time.After(wait):
		case <-ctx.Done():
		}
		current = s.read(query.Get("topic"), allTopics)
	}
	nsqds := []producer{}
	for _, address := range current.addresses {
		host, port, _ := net.SplitHostPort(address)
		number, _ := strconv.Atoi(port)
		nsqds = append(nsqds, producer{BroadcastAddress: host, Hostname: host, TCPPort: number})
	}
	w.Header().Set("X-NSQ-Content-Type", "nsq; version=1.0")
	w.Header().Set("X-Lookupd-Index", current.index)
	_ = json.NewEncoder(w).Encode(struct { // This fails only if the client has disconnected.
		Channels  []string   `json:"channels"`
		Producers []producer `json:"producers"`
		NSQDs     []producer `json:"nsqds"`
	}{[]string{}, nsqds, nsqds})
}
