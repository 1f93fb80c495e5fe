package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/internal/tcp"
	"github.com/lookupd/lookupd/registry"
)

// candidate is an address at which a peer may be listening.
type candidate struct {
	address    string
	advertised bool // It is the peer's advertised address, or a DNS result for it.
}

// attempt is the result of a TCP connect to a candidate.
type attempt struct {
	candidate
	conn net.Conn
	err  error
}

// dial connects to a peer. Like Happy Eyeballs (RFC 8305), it starts on the next candidate as soon as the previous one
// has failed or is slow to connect. The handshake rejects a candidate that belongs to another peer.
//
// If all candidates fail, the error is the peer's own refusal, or else that of its advertised address.
func (n *Network) dial(ctx context.Context, to registry.NodeID, kind peerpb.Kind) (*conn, error) {
	advertised, ok := n.cfg.Resolve(to)
	if !ok {
		return nil, fmt.Errorf("%w: no address of %s is known", ErrUnreachable, to)
	}
	deadline := time.Now().Add(handshakeTimeout)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	queue := n.candidates(ctx, to, advertised)
	// Gossip has the address of the latest start, even if that is a copy of a peer that still runs.
	reachedAt := n.conns.start(to).reachedAt
	if reachedAt != "" && !slices.ContainsFunc(queue, func(c candidate) bool { return c.address == reachedAt }) {
		queue = append(queue, candidate{address: reachedAt})
	}
	attempts, pending := make(chan attempt), 0
	defer func() {
		cancel()
		for range pending {
			if a := <-attempts; a.err == nil {
				_ = a.conn.Close() // Nothing was sent on it.
			}
		}
	}()
	var failure error
	for len(queue) > 0 || pending > 0 {
		var slow <-chan time.Time
		if len(queue) > 0 {
			go func(c candidate) { attempts <- n.connect(ctx, c) }(queue[0])
			queue, pending, slow = queue[1:], pending+1, time.After(fallbackDelay)
		}
		var a attempt
		select {
		case <-slow:
			continue
		case a = <-attempts:
			pending--
		}
		connected := a.err == nil
		if connected {
			timeout := time.Until(deadline)
			if len(queue) > 0 || pending > 0 {
				timeout /= 2 // A stale address may accept the connection and never respond.
			}
			var admitted *conn
			if admitted, a.err = n.handshake(ctx, a.conn, to, kind, timeout); a.err == nil {
				n.conns.noteDial(to, a.address, admitted)
				return admitted, nil
			}
		}
		isCopy := errors.Is(a.err, ErrDuplicateID) && !RefusedFor(a.err, ErrDuplicateID) && a.advertised
		if isRefusal(a.err) && !isCopy {
			return nil, &dialError{to, a.address, a.err}
		}
		if !errors.Is(ctx.Err(), context.Canceled) {
			n.conns.noteDial(to, a.address, nil)
		}
		if a.advertised && (failure == nil || connected) {
			failure = a.err
		}
	}
	return nil, &dialError{to, advertised, failure}
}

// candidates returns the addresses to try, in order. An advertised IP address is the only one. DNS may be down or
// return a stale result, so a name is followed by the IP addresses that the peer connects from and uses for gossip.
func (n *Network) candidates(ctx context.Context, to registry.NodeID, advertised string) []candidate {
	byName := candidate{address: advertised, advertised: true}
	host, port, err := net.SplitHostPort(advertised)
	if _, notIP := netip.ParseAddr(host); err != nil || notIP == nil {
		return []candidate{byName}
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	resolved, err := n.cfg.Stack.LookupHost(ctx, host)
	ips := slices.Concat(resolved, n.conns.sourceIPs(to))
	if n.cfg.ResolveIP != nil {
		ip, _, _ := net.SplitHostPort(n.cfg.ResolveIP(to))
		ips = append(ips, ip)
	}
	var all []candidate
	for i, ip := range ips {
		if ip != "" && slices.Index(ips, ip) == i {
			all = append(all, candidate{address: net.JoinHostPort(ip, port), advertised: i < len(resolved)})
		}
	}
	if err != nil { // The name server may only be slow.
		all = append(all, byName)
	}
	return all
}

// sourceIPs returns the source addresses of a peer's inbound connections.
func (cs *conns) sourceIPs(node registry.NodeID) (ips []string) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for c := range cs.open {
		if c.inbound && c.node == node {
			if ip, _, err := net.SplitHostPort(c.RemoteAddr().String()); err == nil {
				ips = append(ips, ip)
			}
		}
	}
	return ips
}

func (n *Network) connect(ctx context.Context, c candidate) attempt {
	dialer := net.Dialer{Timeout: connectTimeout, KeepAliveConfig: keepAlive}
	a := attempt{candidate: c}
	a.conn, a.err = n.cfg.Stack.Dial(ctx, dialer, "tcp", c.address)
	return a
}

// handshake runs the handshake on an outbound connection, and closes the connection if that fails.
func (n *Network) handshake(
	ctx context.Context, c net.Conn, to registry.NodeID, kind peerpb.Kind, timeout time.Duration,
) (*conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := tcp.SetUserTimeout(c, userTimeout); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	admitted, err := n.greet(c, to, kind)
	if !stop() && err == nil {
		err = errors.Join(ctx.Err(), admitted.Close())
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return admitted, nil
}

// isRefusal reports whether a handshake reached the intended peer and one side refused the other. Another address
// would give the same result.
func isRefusal(err error) bool {
	return slices.ContainsFunc([]error{
		ErrForeignCluster, ErrOldEpoch, ErrOldCopy, ErrDuplicateID, ErrBusy, ErrRemoved, ErrNoCluster, ErrClosed,
		ErrProtocolVersion,
	}, func(target error) bool { return errors.Is(err, target) })
}
