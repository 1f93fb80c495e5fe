package membership

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"time"

	metrics "github.com/hashicorp/go-metrics"
	"github.com/hashicorp/memberlist"

	"github.com/lookupd/lookupd/internal/periodic"
)

const (
	// bindAttempts is how often port 0 is tried. The kernel chooses a free TCP port, which may be in use for UDP.
	bindAttempts = 10
	// maxPacketSize is the limit of UDP.
	maxPacketSize = 64 << 10
	// receiveBackoff is the delay after the gossip port has failed to receive, usually for lack of file descriptors.
	receiveBackoff = time.Second
)

// errNoGossip means that a dialed address is probably another port than the gossip port. A frozen peer causes it too.
var errNoGossip = errors.New("it accepts connections, but does not respond to gossip")

// errNotConnected begins the error of a dial that has reached no program.
var errNotConnected = errors.New("cannot connect")

// transport is the gossip port. It passes inbound connections through Config.WrapInbound, and makes each outbound one a
// dialedConn. While Config.RefuseAll is true, it lets nothing from outside reach memberlist.
type transport struct {
	cfg      Config
	listener net.Listener
	udp      net.PacketConn
	streams  chan net.Conn
	packets  chan *memberlist.Packet
	cancel   context.CancelFunc
	running  sync.WaitGroup
}

var _ memberlist.Transport = (*transport)(nil)

// openTransport binds a port for both TCP and UDP. Port 0 stands for any free one.
func openTransport(cfg Config, ip net.IP, port int) (*transport, error) {
	t := &transport{cfg: cfg, streams: make(chan net.Conn), packets: make(chan *memberlist.Packet)}
	err := t.bind(ip, port)
	for attempt := 1; err != nil && port == 0 && attempt < bindAttempts; attempt++ {
		err = t.bind(ip, port)
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	t.cancel = cancel
	t.running.Go(func() { t.receiveStreams(ctx) })
	t.running.Go(func() { t.receivePackets(ctx) })
	return t, nil
}

func (t *transport) bind(ip net.IP, port int) (err error) {
	address := func(port int) string { return net.JoinHostPort(ip.String(), strconv.Itoa(port)) }
	if t.listener, err = t.cfg.Stack.Listen(context.Background(), net.ListenConfig{}, address(port)); err != nil {
		return err
	}
	if t.udp, err = t.cfg.Stack.ListenPacket(address(t.addr().Port)); err != nil {
		return errors.Join(err, t.listener.Close())
	}
	return nil
}

func (t *transport) addr() *net.TCPAddr { return t.listener.Addr().(*net.TCPAddr) }

func (t *transport) refusesAll() bool { return t.cfg.RefuseAll != nil && t.cfg.RefuseAll() }

func (t *transport) receiveStreams(ctx context.Context) {
	for ctx.Err() == nil {
		conn, err := t.listener.Accept()
		if err != nil {
			t.backOff(ctx, err)
			continue
		}
		if t.cfg.WrapInbound != nil {
			conn = t.cfg.WrapInbound(conn)
		}
		if t.refusesAll() {
			t.running.Go(func() { refuse(ctx, conn) })
			continue
		}
		select {
		case t.streams <- conn:
		case <-ctx.Done():
			_ = conn.Close()
		}
	}
}

func (t *transport) receivePackets(ctx context.Context) {
	buffer := make([]byte, maxPacketSize)
	for ctx.Err() == nil {
		n, from, err := t.udp.ReadFrom(buffer)
		if err != nil {
			t.backOff(ctx, err)
			continue
		}
		// memberlist counts what it sends, and leaves this counter to its transport.
		metrics.IncrCounter([]string{"memberlist", "udp", "received"}, float32(n))
		if n == 0 || t.refusesAll() {
			continue
		}
		select {
		case t.packets <- &memberlist.Packet{Buf: bytes.Clone(buffer[:n]), From: from, Timestamp: time.Now()}:
		case <-ctx.Done():
		}
	}
}

// backOff logs why the port could not receive and waits, unless Shutdown is the reason.
func (t *transport) backOff(ctx context.Context, err error) {
	if ctx.Err() == nil {
		t.cfg.Logger.Warn("cannot receive on the gossip port", "err", err)
		periodic.Sleep(ctx, receiveBackoff)
	}
}

// FinalAdvertiseAddr implements memberlist.Transport. The default is the listener's address.
func (t *transport) FinalAdvertiseAddr(host string, port int) (net.IP, int, error) {
	if host == "" {
		host, port = t.addr().IP.String(), t.addr().Port
	}
	ip, err := netip.ParseAddr(host)
	return ip.AsSlice(), port, err
}

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// WriteTo implements memberlist.Transport.
func (t *transport) WriteTo(packet []byte, address string) (time.Time, error) {
	to, err := netip.ParseAddrPort(address)
	if err == nil {
		_, err = t.udp.WriteTo(packet, net.UDPAddrFromAddrPort(to))
	}
	return time.Now(), err
}

// DialTimeout implements memberlist.Transport.
func (t *transport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	if t.refusesAll() { // Any program may listen at the address of a former peer.
		return nil, errRefusingAll
	}
	conn, err := t.cfg.Stack.Dial(context.Background(), net.Dialer{Timeout: timeout}, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNotConnected, err)
	}
	return &dialedConn{Conn: conn}, nil
}

// Shutdown implements memberlist.Transport. It may be called twice.
func (t *transport) Shutdown() error {
	t.cancel()
	_, _ = t.listener.Close(), t.udp.Close() // These fail only if they are closed already.
	t.running.Wait()
	return nil
}

// dialedConn is a connection whose Read fails with errNoGossip unless a gossip response arrives. memberlist would
// report the response of any other server as that of a peer without a key.
type dialedConn struct {
	net.Conn
	hasResponded bool
}

func (c *dialedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	switch {
	case c.hasResponded:
		return n, err
	case n == 0:
		return 0, fmt.Errorf("%w: %w", err, errNoGossip)
	case string(b[:n]) == refusal:
		return 0, errStandalone
	case !isResponseType(b[0]):
		return 0, errNoGossip
	}
	c.hasResponded = true
	return n, err
}

// isResponseType reports whether a response of memberlist, encrypted or not, can begin with a byte. Its message types
// are small numbers, whereas the V1 protocol responds with a length that begins with 0, and HTTP with text.
func isResponseType(first byte) bool { return first > 0 && first < ' ' }
