// Package localtoken gives the operators of a peer's host admin access without any setup.
//
// A peer generates admin tokens at each start, and keeps them only in memory. It hands one to root and one to its
// own user through a Unix socket, because there the kernel identifies the client. The source address of an HTTP request
// does not: a proxy or another user on the peer's host connects from loopback too.
//
// The socket is named after the peer's HTTP address. So a client needs no path to find it, and sends each token only to
// the peer that has issued it.
package localtoken

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strconv"
)

var (
	// ErrNoPeer means that no peer on this host serves HTTP at an address.
	ErrNoPeer = errors.New("is not the address of a peer that runs on this host")
	// ErrDenied means that the caller is neither root nor the peer's user.
	ErrDenied = errors.New("gives its token only to root and to the user that runs it")
)

// maxGrantSize is in bytes.
const maxGrantSize = 1 << 10

// Grant is what a peer writes to a client of its socket. For a client that it denies, Token is empty.
type Grant struct {
	Token string `json:"token"`
	HTTPS bool   `json:"https"` // HTTPS is true if the token must not be sent in plain text.
	// RootToken, if set, is what a Server gives to root as Token.
	RootToken string `json:"-"`
}

// socketName returns the name of the socket for an HTTP listener.
func socketName(listener netip.AddrPort) string {
	host := ""
	if ip := listener.Addr().Unmap().WithZone(""); !ip.IsUnspecified() { // Go's wildcards cover both IP versions.
		host = ip.String()
	}
	return "lookupd-" + net.JoinHostPort(host, strconv.Itoa(int(listener.Port())))
}

// Fetch returns the token of the peer that a connection to address reaches.
func Fetch(ctx context.Context, address netip.AddrPort) (Grant, error) {
	if !isOwnAddress(address.Addr()) {
		return Grant{}, ErrNoPeer
	}
	// The wildcard comes first. While a peer listens on it, no other program can have its port on a specific address.
	for _, listener := range []netip.AddrPort{netip.AddrPortFrom(netip.IPv4Unspecified(), address.Port()), address} {
		if conn, err := new(net.Dialer).DialContext(ctx, "unix", socketPath(socketName(listener))); err == nil {
			defer conn.Close()
			return readGrant(ctx, conn)
		}
	}
	return Grant{}, ErrNoPeer
}

func readGrant(ctx context.Context, conn net.Conn) (grant Grant, _ error) {
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err := json.NewDecoder(io.LimitReader(conn, maxGrantSize)).Decode(&grant); err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return Grant{}, fmt.Errorf("has not sent its token: %w", err)
	}
	if grant.Token == "" {
		return Grant{}, ErrDenied
	}
	return grant, nil
}

// isOwnAddress reports whether a connection to ip stays on this host.
func isOwnAddress(ip netip.Addr) bool {
	ip = ip.Unmap()
	if ip.IsLoopback() || ip.IsUnspecified() {
		return true
	}
	own, _ := net.InterfaceAddrs() // After an error, no address is known to be this host's.
	return slices.ContainsFunc(own, func(address net.Addr) bool {
		network, ok := address.(*net.IPNet)
		return ok && network.IP.Equal(ip.AsSlice())
	})
}
