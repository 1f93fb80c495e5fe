// Package memnet is a network in memory, on which real peers run inside a testing/synctest bubble. The shipped programs
// must not import it.
//
// Hosts have their own IP addresses, names and ports. A test can cut them off from each other: TCP connections then
// hold their data until the network heals or their keepalive gives up, and UDP packets are lost. Buffers are unbounded,
// so a test about a receiver that does not read needs the kernel's sockets.
//
// docs/dev/testing.md lists what stops the clock of a bubble.
package memnet

import (
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const (
	// defaultLatency is the delay in one direction. Without any, a loop that retries at once would stop the clock.
	defaultLatency = 100 * time.Microsecond
	// settleTime outlasts the timeouts by which the goroutines of Raft and memberlist end after their shutdown.
	settleTime = time.Minute
)

// Run runs a test in a bubble, with a network of its own.
func Run(t *testing.T, test func(*testing.T, *Network)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(settleTime) })
		test(t, New())
	})
}

// Network connects hosts. It is safe for concurrent use.
type Network struct {
	// mu guards the network, its hosts and all their sockets.
	mu      sync.Mutex
	latency time.Duration
	lastIP  netip.Addr
	hosts   map[string]*Host
	byIP    map[netip.Addr]*Host
	names   map[string][]netip.Addr
	cuts    []func(a, b *Host) bool // Each reports whether it separates a from b.
	healed  chan struct{}           // Heal closes and replaces it.
}

// New returns a network without hosts. Call it in the bubble that uses it.
func New() *Network {
	return &Network{
		latency: defaultLatency, lastIP: netip.MustParseAddr("198.18.0.0"), // RFC 2544 reserves this range for tests.
		hosts: map[string]*Host{}, byIP: map[netip.Addr]*Host{}, healed: make(chan struct{}),
		names: map[string][]netip.Addr{"localhost": {loopback}},
	}
}

// Host returns the host with a name. The first call creates it with the next IP address, to which the name resolves.
func (n *Network) Host(name string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.hosts[name]
	if h == nil {
		n.lastIP = n.lastIP.Next()
		h = newHost(n, n.lastIP)
		n.hosts[name], n.byIP[h.ip], n.names[name] = h, h, []netip.Addr{h.ip}
	}
	return h
}

// SetName makes a name resolve to the addresses of these hosts. Without any, it does not resolve.
func (n *Network) SetName(name string, hosts ...*Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.names[name] = nil
	for _, h := range hosts {
		n.names[name] = append(n.names[name], h.ip)
	}
}

// SetLatency sets how long data takes from one host to another.
func (n *Network) SetLatency(latency time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.latency = latency
}

// Cut drops all packets between a group of hosts and the rest of the network, until Heal.
func (n *Network) Cut(group ...*Host) {
	n.cut(func(a, b *Host) bool { return slices.Contains(group, a) && !slices.Contains(group, b) })
}

// CutLinks drops all packets between a host and some others, until Heal.
func (n *Network) CutLinks(host *Host, others ...*Host) {
	n.cut(func(a, b *Host) bool { return a == host && slices.Contains(others, b) })
}

func (n *Network) cut(separates func(a, b *Host) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts = append(n.cuts, separates)
	n.reviewConnsLocked()
}

// Heal undoes all cuts.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts = nil
	close(n.healed)
	n.healed = make(chan struct{})
	n.reviewConnsLocked()
}

func (n *Network) reviewConnsLocked() {
	for _, h := range n.hosts {
		for c := range h.conns {
			c.reviewPathLocked()
		}
	}
}

// reachesLocked reports whether packets pass between two hosts. b is nil for an address that no host has.
func (n *Network) reachesLocked(a, b *Host) bool {
	return a == b || b != nil && !slices.ContainsFunc(n.cuts, func(separates func(a, b *Host) bool) bool {
		return separates(a, b) || separates(b, a)
	})
}

// latencyLocked returns how long data takes between two hosts.
func (n *Network) latencyLocked(a, b *Host) time.Duration {
	if a == b {
		return defaultLatency
	}
	return n.latency
}
