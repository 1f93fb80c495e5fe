package front

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/lookupd/lookupd/httpapi/internal/auth"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/clients"
)

// Listener is an address to listen on. Network, which may be empty, becomes that of its clients.
type Listener struct{ Network, Address string }

// listener accepts connections only as fast as the limiter admits them.
type listener struct {
	net.Listener
	server  *Server
	network string
}

// listen binds all addresses or none.
func (s *Server) listen() ([]*listener, error) {
	// TCP keepalive detects a dead client after 30 s, but only while nothing is sent to it.
	lc := net.ListenConfig{
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3},
	}
	var listeners []*listener
	for _, spec := range s.cfg.Listeners {
		inner, err := s.cfg.Stack.Listen(context.Background(), lc, spec.Address)
		if err != nil {
			err = fmt.Errorf("listen for HTTP on %s: %w", spec.Address, err)
			for _, open := range listeners {
				err = errors.Join(err, open.Close())
			}
			return nil, err
		}
		listeners = append(listeners, &listener{Listener: inner, server: s, network: spec.Network})
	}
	return listeners, nil
}

func (l *listener) Accept() (net.Conn, error) {
	socket, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c, err := l.server.admit(socket, l.network)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// admit blocks until the limiter has room for a socket. It fails, and closes the socket, only if the server closes.
func (s *Server) admit(socket net.Conn, network string) (*conn, error) {
	from, _ := auth.RemoteIP(socket.RemoteAddr().String())
	c := &conn{client: Client{Address: from.String(), Network: network}, writeTimeout: s.cfg.WriteTimeout}
	stream := clients.Sniff(&lazyDeadline{Conn: socket}, func(start []byte) error {
		if err := s.cfg.Clients.CheckPort(api.ClientHTTP, socket.RemoteAddr(), start); err != nil {
			s.cfg.ClientLog.Warn("HTTP connection refused", "why", err, "remote", socket.RemoteAddr().String())
		}
		return nil // net/http responds with 400, as it does in nsqlookupd.
	})
	if s.tls != nil {
		c.tls = &tlsOrPlain{
			Conn: stream, plain: peekable{stream, bufio.NewReaderSize(stream, 1)}, config: s.tls, queue: s.queue,
			onFailure: func(err error) {
				reason := clients.HandshakeReason(err)
				if !c.HasSlot() && errors.Is(err, os.ErrDeadlineExceeded) { // The limiter has displaced it.
					reason = api.ReasonLimit
				}
				s.cfg.Clients.Refuse(api.ClientHTTP, c.client.Address, reason)
			},
		}
		stream = c.tls
	}
	limited, err := s.limiter.Admit(s.ctx, stream, socket, from)
	if err != nil {
		_ = socket.Close()
		return nil, http.ErrServerClosed
	}
	c.limitedConn = limited
	return c, nil
}
