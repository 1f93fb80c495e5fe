package memnet

import (
	"cmp"
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/internal/netstack"
)

// firstFreePort is where the ports begin that a host chooses itself.
const firstFreePort = 32768

var loopback = netip.MustParseAddr("127.0.0.1")

// Host is the network stack of one host. It has one IPv4 address besides loopback.
type Host struct {
	network *Network
	ip      netip.Addr

	lastPort  uint16
	listeners map[uint16]*listener
	udp       map[uint16]*packetConn
	conns     map[*conn]struct{} // A connection stays here until the other side knows that it has ended.
}

var _ netstack.Stack = (*Host)(nil)

func newHost(network *Network, ip netip.Addr) *Host {
	return &Host{
		network: network, ip: ip, lastPort: firstFreePort,
		listeners: map[uint16]*listener{}, udp: map[uint16]*packetConn{}, conns: map[*conn]struct{}{},
	}
}

// IP returns the host's address.
func (h *Host) IP() netip.Addr { return h.ip }

// Addr returns the address of one of the host's ports.
func (h *Host) Addr(port uint16) string { return netip.AddrPortFrom(h.ip, port).String() }

// CloseSockets closes all sockets of the host at once, as the kernel does for a process that was killed.
func (h *Host) CloseSockets() {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	for _, l := range h.listeners {
		l.closeLocked()
	}
	for _, p := range h.udp {
		p.closeLocked()
	}
	for c := range h.conns {
		c.closeLocked()
	}
}

// Pipe implements netstack.Stack.
func (h *Host) Pipe() (io.ReadCloser, io.WriteCloser, error) {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	r, w := connectLocked(endpoint{host: h}, endpoint{host: h})
	return r, w, nil
}

// InterfaceAddrs implements netstack.Stack.
func (h *Host) InterfaceAddrs() ([]net.Addr, error) {
	return []net.Addr{
		&net.IPNet{IP: loopback.AsSlice(), Mask: net.CIDRMask(8, 32)},
		&net.IPNet{IP: h.ip.AsSlice(), Mask: net.CIDRMask(15, 32)},
	}, nil
}

// LookupNetIP implements netstack.Stack.
func (h *Host) LookupNetIP(ctx context.Context, _, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip}, nil
	}
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	if delay := h.network.dnsDelay; delay > 0 && host != "localhost" { // That name is in the hosts file.
		err := awaitLocked(ctx, h.network, time.After(min(delay, resolverTimeout)))
		if err != nil || delay > resolverTimeout {
			return nil, &net.DNSError{UnwrapErr: err, Err: "i/o timeout", Name: host, IsTimeout: true}
		}
	}
	if ips := h.network.names[host]; len(ips) > 0 {
		return slices.Clone(ips), nil
	}
	return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
}

// LookupHost implements netstack.Stack. Like Go's resolver, it honors the deadline of ctx but not its cancellation.
func (h *Host) LookupHost(ctx context.Context, host string) (addresses []string, _ error) {
	deadline, hasDeadline := ctx.Deadline()
	ctx = context.WithoutCancel(ctx)
	if hasDeadline {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	ips, err := h.LookupNetIP(ctx, "ip", host)
	for _, ip := range ips {
		addresses = append(addresses, ip.String())
	}
	return addresses, err
}

// resolve returns the first IP address of host:port.
func (h *Host) resolve(ctx context.Context, address string) (netip.AddrPort, error) {
	host, portText, err := net.SplitHostPort(address)
	if err != nil {
		return netip.AddrPort{}, err
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return netip.AddrPort{}, err
	}
	ips, err := h.LookupNetIP(ctx, "ip", cmp.Or(host, "0.0.0.0"))
	if err != nil {
		return netip.AddrPort{}, err
	}
	return netip.AddrPortFrom(ips[0].Unmap(), uint16(port)), nil
}

// bindLocked returns the address that a socket gets for the one that it asks for. taken has the sockets of its kind.
func bindLocked[S any](h *Host, wanted netip.AddrPort, taken map[uint16]*S) (netip.AddrPort, error) {
	ip, port := wanted.Addr(), wanted.Port()
	if port == 0 {
		port = h.freePortLocked()
	}
	switch {
	case ip != h.ip && !ip.IsLoopback() && !ip.IsUnspecified():
		return wanted, os.NewSyscallError("bind", syscall.EADDRNOTAVAIL)
	case taken[port] != nil:
		return wanted, os.NewSyscallError("bind", syscall.EADDRINUSE)
	}
	return netip.AddrPortFrom(ip, port), nil
}

func (h *Host) freePortLocked() uint16 {
	for {
		h.lastPort = max(h.lastPort+1, firstFreePort)
		if h.listeners[h.lastPort] == nil && h.udp[h.lastPort] == nil {
			return h.lastPort
		}
	}
}

// routeLocked returns the host that has an IP address, or nil, and the address from which this host sends to it.
func (h *Host) routeLocked(to netip.Addr) (_ *Host, source netip.Addr) {
	if to.IsLoopback() {
		return h, loopback
	}
	return h.network.byIP[to], h.ip
}

// accepts reports whether a socket that is bound to one address receives what is sent to another.
func accepts(bound, to netip.AddrPort) bool { return bound.Addr().IsUnspecified() || bound == to }
