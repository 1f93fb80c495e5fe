package transport

import (
	"io"
	"net"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/internal/netstack"
)

// Wire parts of the handshake, for tests that speak it by hand.
const (
	MaxHello     = maxHello
	HelloMagic   = helloMagic
	MaxTermAhead = maxTermAhead
	UserTimeout  = userTimeout
	ThisProtocol = thisProtocol
	MinProtocol  = minProtocol
)

// Limits that tests reach.
const (
	MaxConnections        = maxConnections
	MaxConnectionsPerPeer = maxConnectionsPerPeer
	MaxHandshakes         = maxHandshakes
)

// Stack returns the network stack of n's host.
func (n *Network) Stack() netstack.Stack { return n.cfg.Stack }

// HandshakesUnderWay counts those of connections that came in.
func (n *Network) HandshakesUnderWay() int { return len(n.arrivals.turns) }

// Take serves c as if the listener had accepted it.
func (n *Network) Take(c net.Conn) { n.take(c) }

// Accept does the handshake of a connection that came in.
func (n *Network) Accept(c net.Conn) error {
	_, err := n.accept(c)
	return err
}

// Connections returns the open connections, after their handshake, of both
// directions.
func (n *Network) Connections() []net.Conn {
	n.conns.mu.Lock()
	defer n.conns.mu.Unlock()
	var open []net.Conn
	for c := range n.conns.open {
		open = append(open, c.Conn)
	}
	return open
}

// WriteHello and ReadWelcome are the dialling side of a handshake.
func WriteHello(w io.Writer, h *peerpb.Hello) error { return writeHello(w, h) }

// WriteWelcome is what a listener answers.
func WriteWelcome(w io.Writer, m *peerpb.Welcome) error { return writeHello(w, m) }

// ReadWelcome reads the answer to a Hello.
func ReadWelcome(r io.Reader) (*peerpb.Welcome, error) {
	w := &peerpb.Welcome{}
	return w, readHello(r, w)
}

// ReadHello is what a listener does first with bytes from anybody.
func ReadHello(r io.Reader) (*peerpb.Hello, error) {
	h := &peerpb.Hello{}
	return h, readHello(r, h)
}
