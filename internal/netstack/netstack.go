// Package netstack is the boundary between a peer and the network of its host. Every socket and every DNS query of a
// peer goes through one Stack, so that whole peers can also run on a network in memory.
package netstack

import (
	"context"
	"io"
	"net"
	"net/netip"
	"os"
)

// Stack is the network stack of one host. Its methods behave like their namesakes in package net, and are safe for
// concurrent use.
type Stack interface {
	// Listen opens a TCP port.
	Listen(ctx context.Context, config net.ListenConfig, address string) (net.Listener, error)
	// ListenPacket opens a UDP port.
	ListenPacket(address string) (net.PacketConn, error)
	// Dial connects over the network "tcp" or "udp".
	Dial(ctx context.Context, dialer net.Dialer, network, address string) (net.Conn, error)
	// Pipe returns a pipe whose reader waits in the same poller as the readers of sockets.
	Pipe() (io.ReadCloser, io.WriteCloser, error)
	// InterfaceAddrs returns the addresses of the host.
	InterfaceAddrs() ([]net.Addr, error)
	// LookupHost resolves a name, and keeps the order of the hosts file.
	LookupHost(ctx context.Context, host string) ([]string, error)
	// LookupNetIP resolves a name. Unlike LookupHost, it returns as soon as ctx is done.
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// Kernel is the Stack of the operating system. It is the default wherever a configuration has a Stack.
var Kernel Stack = kernel{}

type kernel struct{}

func (kernel) Listen(ctx context.Context, config net.ListenConfig, address string) (net.Listener, error) {
	return config.Listen(ctx, "tcp", address)
}

func (kernel) ListenPacket(address string) (net.PacketConn, error) {
	return net.ListenPacket("udp", address)
}

func (kernel) Dial(ctx context.Context, dialer net.Dialer, network, address string) (net.Conn, error) {
	return dialer.DialContext(ctx, network, address)
}

func (kernel) Pipe() (io.ReadCloser, io.WriteCloser, error) { return os.Pipe() }

func (kernel) InterfaceAddrs() ([]net.Addr, error) { return net.InterfaceAddrs() }

func (kernel) LookupHost(ctx context.Context, host string) ([]string, error) {
	return net.DefaultResolver.LookupHost(ctx, host)
}

func (kernel) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, network, host)
}

// DialFunc returns a function for http.Transport.DialContext.
func DialFunc(stack Stack, dialer net.Dialer) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		return stack.Dial(ctx, dialer, network, address)
	}
}
