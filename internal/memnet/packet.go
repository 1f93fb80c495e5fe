package memnet

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/netip"
	"time"
)

// maxQueuedPackets is how many packets a UDP port holds for its reader. It drops any more.
const maxQueuedPackets = 1024

type packet struct {
	data []byte
	from netip.AddrPort
}

// packetConn is a UDP port. It has no deadlines.
type packetConn struct {
	host    *Host
	address netip.AddrPort
	input   chan packet // Close closes it.
}

// ListenPacket implements netstack.Stack.
func (h *Host) ListenPacket(address string) (net.PacketConn, error) {
	at, err := h.resolve(context.Background(), address)
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	if err == nil {
		at, err = bindLocked(h, at, h.udp)
	}
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "udp", Addr: net.UDPAddrFromAddrPort(at), Err: err}
	}
	p := &packetConn{host: h, address: at, input: make(chan packet, maxQueuedPackets)}
	h.udp[at.Port()] = p
	return p, nil
}

func (p *packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	received, open := <-p.input
	if !open {
		return 0, nil, net.ErrClosed
	}
	return copy(b, received.data), net.UDPAddrFromAddrPort(received.from), nil
}

func (p *packetConn) WriteTo(b []byte, address net.Addr) (int, error) {
	to, err := p.host.resolve(context.Background(), address.String())
	if err != nil {
		return 0, err
	}
	n := p.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if !p.isOpenLocked() {
		return 0, net.ErrClosed
	}
	remote, source := p.host.routeLocked(to.Addr())
	if n.passesLocked(flow{p.host, remote, to.Port()}) {
		sent := packet{data: bytes.Clone(b), from: netip.AddrPortFrom(source, p.address.Port())}
		time.AfterFunc(n.latencyLocked(p.host, remote), func() { remote.receive(sent, to) })
	}
	return len(b), nil
}

func (h *Host) receive(sent packet, to netip.AddrPort) {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	if p := h.udp[to.Port()]; p != nil && accepts(p.address, to) && len(p.input) < cap(p.input) {
		p.input <- sent
	}
}

func (p *packetConn) isOpenLocked() bool { return p.host.udp[p.address.Port()] == p }

func (p *packetConn) Close() error {
	p.host.network.mu.Lock()
	defer p.host.network.mu.Unlock()
	p.closeLocked()
	return nil
}

func (p *packetConn) closeLocked() {
	if p.isOpenLocked() {
		delete(p.host.udp, p.address.Port())
		close(p.input)
	}
}

func (p *packetConn) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(p.address) }

func (p *packetConn) SetDeadline(time.Time) error { return errors.ErrUnsupported }

func (p *packetConn) SetReadDeadline(time.Time) error { return errors.ErrUnsupported }

func (p *packetConn) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }
