package membership

import (
	"context"
	"net"
	"sync"

	"github.com/hashicorp/memberlist"
)

// bindAttempts is how often port 0 is tried. The kernel chooses a free TCP port, whose UDP counterpart may be in use.
const bindAttempts = 10

// wrappingTransport is memberlist's default transport, but passes inbound connections through Config.WrapInbound.
type wrappingTransport struct {
	*memberlist.NetTransport
	streams chan net.Conn
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// openTransport binds the address in mc. wrap may be nil.
func openTransport(mc *memberlist.Config, wrap func(net.Conn) net.Conn) (*wrappingTransport, error) {
	cfg := &memberlist.NetTransportConfig{BindAddrs: []string{mc.BindAddr}, BindPort: mc.BindPort, Logger: mc.Logger}
	inner, err := memberlist.NewNetTransport(cfg)
	for attempt := 1; err != nil && mc.BindPort == 0 && attempt < bindAttempts; attempt++ {
		inner, err = memberlist.NewNetTransport(cfg)
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	t := &wrappingTransport{NetTransport: inner, streams: make(chan net.Conn), cancel: cancel}
	t.running.Go(func() { t.relay(ctx, wrap) })
	return t, nil
}

func (t *wrappingTransport) relay(ctx context.Context, wrap func(net.Conn) net.Conn) {
	for {
		select {
		case <-ctx.Done():
			return
		case conn := <-t.NetTransport.StreamCh():
			if wrap != nil {
				conn = wrap(conn)
			}
			select {
			case t.streams <- conn:
			case <-ctx.Done():
				_ = conn.Close()
			}
		}
	}
}

// StreamCh implements memberlist.Transport.
func (t *wrappingTransport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown implements memberlist.Transport. It stops the relay last, because the listener blocks without a receiver.
func (t *wrappingTransport) Shutdown() error {
	err := t.NetTransport.Shutdown()
	t.cancel()
	t.running.Wait()
	return err
}
