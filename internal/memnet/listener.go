package memnet

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

type listener struct {
	endpoint
	changed *sync.Cond
	backlog []*conn
	closed  bool
}

// Listen implements netstack.Stack.
func (h *Host) Listen(ctx context.Context, config net.ListenConfig, address string) (net.Listener, error) {
	at, err := h.resolve(ctx, address)
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	if err == nil {
		at, err = bindLocked(h, at, h.listeners)
	}
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: net.TCPAddrFromAddrPort(at), Err: err}
	}
	l := &listener{
		endpoint: endpoint{host: h, address: at, timeout: keepAliveTimeout(config.KeepAliveConfig)},
		changed:  sync.NewCond(&h.network.mu),
	}
	h.listeners[at.Port()] = l
	return l, nil
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.address) }

func (l *listener) Accept() (net.Conn, error) {
	l.host.network.mu.Lock()
	defer l.host.network.mu.Unlock()
	for len(l.backlog) == 0 {
		if l.closed {
			return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
		}
		l.changed.Wait()
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Close() error {
	l.host.network.mu.Lock()
	defer l.host.network.mu.Unlock()
	l.closeLocked()
	return nil
}

func (l *listener) closeLocked() {
	if l.closed {
		return
	}
	delete(l.host.listeners, l.address.Port())
	for _, c := range l.backlog {
		c.closeLocked()
	}
	l.closed, l.backlog = true, nil
	l.changed.Broadcast()
}

// Dial implements netstack.Stack, for TCP. Like a SYN, it gets no response from a host that is cut off or does not
// exist.
func (h *Host) Dial(ctx context.Context, dialer net.Dialer, network, address string) (net.Conn, error) {
	if network != "tcp" {
		return nil, &net.OpError{Op: "dial", Net: network, Err: errors.ErrUnsupported}
	}
	if dialer.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, dialer.Timeout)
		defer cancel()
	}
	to, err := h.resolve(ctx, address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	c, err := h.connect(ctx, to, keepAliveTimeout(dialer.KeepAliveConfig))
	if errors.Is(err, context.DeadlineExceeded) {
		err = os.ErrDeadlineExceeded
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Addr: net.TCPAddrFromAddrPort(to), Err: err}
	}
	return c, nil
}

func (h *Host) connect(ctx context.Context, to netip.AddrPort, timeout time.Duration) (*conn, error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	remote, source := h.routeLocked(to.Addr())
	err := awaitLocked(ctx, n, time.After(2*n.latencyLocked(h, remote)))
	for err == nil && !n.passesLocked(flow{h, remote, to.Port()}) {
		err = awaitLocked(ctx, n, n.healed)
	}
	if err != nil {
		return nil, err
	}
	l := remote.listeners[to.Port()]
	if l == nil || !accepts(l.address, to) {
		return nil, os.NewSyscallError("connect", syscall.ECONNREFUSED)
	}
	client, server := connectLocked(
		endpoint{host: h, address: netip.AddrPortFrom(source, h.freePortLocked()), timeout: timeout},
		endpoint{host: remote, address: to, timeout: l.timeout})
	l.backlog = append(l.backlog, server)
	l.changed.Signal()
	return client, nil
}

// awaitLocked releases the network's mutex until an event arrives or ctx is done.
func awaitLocked[T any](ctx context.Context, n *Network, event <-chan T) error {
	n.mu.Unlock()
	defer n.mu.Lock()
	select {
	case <-event:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
