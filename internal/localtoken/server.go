package localtoken

import (
	"cmp"
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"time"
)

// acceptBackoff is the delay after Accept has failed, usually because the process has no free file descriptor.
const acceptBackoff = 100 * time.Millisecond

// Server hands out the token for one HTTP listener.
type Server struct {
	listener *net.UnixListener
	grant    Grant
	done     chan struct{}
}

// Listen starts handing out grant for an HTTP listener. The caller must own that listener until it has called Close,
// or clients would send the token to another program.
func Listen(httpListener netip.AddrPort, grant Grant) (*Server, error) {
	listener, err := listen(socketPath(socketName(httpListener)))
	if err != nil {
		return nil, err
	}
	s := &Server{listener: listener, grant: grant, done: make(chan struct{})}
	go s.serve()
	return s, nil
}

func (s *Server) serve() {
	defer close(s.done)
	for {
		conn, err := s.listener.AcceptUnix()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			time.Sleep(acceptBackoff)
		default:
			s.respond(conn)
		}
	}
}

// respond never blocks, because it reads nothing and the response fits into the socket's buffer.
func (s *Server) respond(conn *net.UnixConn) {
	defer conn.Close()
	var grant Grant
	if uid, isOperator := identify(conn); isOperator {
		grant = s.grant
		if uid == 0 {
			grant.Token = cmp.Or(grant.RootToken, grant.Token)
		}
	}
	_ = json.NewEncoder(conn).Encode(grant) // This fails only if the client has disconnected.
}

// Close closes the socket. It may be called more than once.
func (s *Server) Close() {
	_ = s.listener.Close() // This fails only if it is already closed.
	<-s.done
}
