// Package nsqdinfo is the HTTP port of a simulated nsqd. lookupd requests /info there to verify the client,
// and reads and changes its topics there to repair channels.
package nsqdinfo

import (
	"encoding/json"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// Info is the part of nsqd's /info that lookupd reads.
type Info struct {
	BroadcastAddress string `json:"broadcast_address"`
	Hostname         string `json:"hostname"`
	TCPPort          int    `json:"tcp_port"`
	StartTime        int64  `json:"start_time"`

	Delay time.Duration `json:"-"` // Delay is how long the response takes.
	// Topics, unless it is nil, makes the Server respond to the requests of channel repair.
	Topics *Topics `json:"-"`
}

// Server responds with 404 until Set is called, so its client counts as a script. It is safe for concurrent use.
type Server struct {
	Port int

	server  http.Server
	info    atomic.Pointer[Info]
	blocked atomic.Bool
	done    chan struct{}
}

// Listen starts a Server on a free port of host.
func Listen(host string) (*Server, error) {
	listener, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return nil, err
	}
	s := &Server{Port: listener.Addr().(*net.TCPAddr).Port, done: make(chan struct{})}
	s.server.Handler = http.HandlerFunc(s.serve)
	go func() {
		defer close(s.done)
		_ = s.server.Serve(listener) // Serve returns when the server is closed.
	}()
	return s, nil
}

// Set makes the Server respond as an nsqd process does.
func (s *Server) Set(info Info) { s.info.Store(&info) }

// Block makes the Server leave every request without a response, like a firewall that drops packets.
func (s *Server) Block() { s.blocked.Store(true) }

// Close stops the Server.
func (s *Server) Close() {
	_ = s.server.Close() // Nothing is lost if closing the listener fails.
	<-s.done
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	info := s.info.Load()
	switch {
	case s.blocked.Load():
		<-r.Context().Done()
	case info != nil && r.URL.Path == "/info":
		time.Sleep(info.Delay)
		_ = json.NewEncoder(w).Encode(info) // The peer may have died.
	case info != nil && info.Topics != nil:
		info.Topics.serve(w, r, info.StartTime)
	default:
		http.NotFound(w, r)
	}
}
