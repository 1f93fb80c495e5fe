package membership

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// bindAttempts is how often port 0 is tried. The kernel chooses a free TCP port, whose UDP counterpart may be in use.
const bindAttempts = 10

// errNoGossip means that a dialed address is probably another port than the gossip port. A frozen peer causes it too.
var errNoGossip = errors.New("it accepts connections, but does not respond to gossip")

// wrappingTransport is memberlist's default transport, but passes inbound connections through Config.WrapInbound, and
// makes each outbound one a dialedConn. While Config.RefuseAll is true, it lets nothing from outside reach memberlist.
type wrappingTransport struct {
	*memberlist.NetTransport
	refuseAll func() bool
	streams   chan net.Conn
	packets   chan *memberlist.Packet
	cancel    context.CancelFunc
	running   sync.WaitGroup
}

// openTransport binds the address in mc. wrap and refuseAll may be nil.
func openTransport(
	mc *memberlist.Config, wrap func(net.Conn) net.Conn, refuseAll func() bool,
) (*wrappingTransport, error) {
	cfg := &memberlist.NetTransportConfig{BindAddrs: []string{mc.BindAddr}, BindPort: mc.BindPort, Logger: mc.Logger}
	inner, err := memberlist.NewNetTransport(cfg)
	for attempt := 1; err != nil && mc.BindPort == 0 && attempt < bindAttempts; attempt++ {
		inner, err = memberlist.NewNetTransport(cfg)
	}
	if err != nil {
		return nil, err
	}
	if refuseAll == nil {
		refuseAll = func() bool { return false }
	}
	ctx, cancel := context.WithCancel(context.Background())
	t := &wrappingTransport{
		NetTransport: inner, refuseAll: refuseAll, cancel: cancel,
		streams: make(chan net.Conn), packets: make(chan *memberlist.Packet),
	}
	t.running.Go(func() { t.relayStreams(ctx, wrap) })
	t.running.Go(func() { t.relayPackets(ctx) })
	return t, nil
}

func (t *wrappingTransport) relayStreams(ctx context.Context, wrap func(net.Conn) net.Conn) {
	for {
		select {
		case <-ctx.Done():
			return
		case conn := <-t.NetTransport.StreamCh():
			if wrap != nil {
				conn = wrap(conn)
			}
			if t.refuseAll() {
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
}

func (t *wrappingTransport) relayPackets(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case packet := <-t.NetTransport.PacketCh():
			if t.refuseAll() {
				continue
			}
			select {
			case t.packets <- packet:
			case <-ctx.Done():
			}
		}
	}
}

// PacketCh implements memberlist.Transport.
func (t *wrappingTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *wrappingTransport) StreamCh() <-chan net.Conn { return t.streams }

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *wrappingTransport) DialAddressTimeout(address memberlist.Address, timeout time.Duration) (net.Conn, error) {
	if t.refuseAll() { // Any program may listen at the address of a former peer.
		return nil, errRefusingAll
	}
	conn, err := t.NetTransport.DialAddressTimeout(address, timeout)
	if err != nil {
		return nil, err
	}
	return &dialedConn{Conn: conn}, nil
}

// Shutdown implements memberlist.Transport. It stops the relays last, because listeners block without a receiver.
func (t *wrappingTransport) Shutdown() error {
	err := t.NetTransport.Shutdown()
	t.cancel()
	t.running.Wait()
	return err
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
