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
	// resolverTimeout is when a resolver gives up by default, after two attempts of 5 s.
	resolverTimeout = 10 * time.Second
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
	mu       sync.Mutex
	latency  time.Duration
	dnsDelay time.Duration
	lastIP   netip.Addr
	hosts    map[string]*Host
	byIP     map[netip.Addr]*Host
	names    map[string][]netip.Addr
	cuts     []func(flow) bool // Each reports whether it drops the packets of a flow.
	healed   chan struct{}     // Heal closes and replaces it.
}

// flow is what a firewall knows about a TCP connection or a UDP packet.
type flow struct {
	from, to *Host  // to is nil for an address that no host has.
	port     uint16 // port belongs to the host to.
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

// SetDNSDelay sets how long the name server takes to respond. With more than 10 s it is down, and lookups time out.
func (n *Network) SetDNSDelay(delay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dnsDelay = delay
}

// SetLatency sets how long data takes from one host to another.
func (n *Network) SetLatency(latency time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.latency = latency
}

// Cut drops all packets between a group of hosts and the rest of the network, until Heal.
func (n *Network) Cut(group ...*Host) {
	n.cut(func(f flow) bool { return slices.Contains(group, f.from) != slices.Contains(group, f.to) })
}

// CutLinks drops all packets between a host and some others, until Heal.
func (n *Network) CutLinks(host *Host, others ...*Host) {
	n.cut(func(f flow) bool {
		isOutbound := f.from == host && slices.Contains(others, f.to)
		isInbound := f.to == host && slices.Contains(others, f.from)
		return isOutbound || isInbound
	})
}

// CutPort keeps some clients from using one port of a host, until Heal. Like a firewall, it leaves alone the
// connections that the host opens to them.
func (n *Network) CutPort(host *Host, port uint16, clients ...*Host) {
	n.cut(func(f flow) bool { return f.to == host && f.port == port && slices.Contains(clients, f.from) })
}

func (n *Network) cut(drops func(flow) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts = append(n.cuts, drops)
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

// passesLocked reports whether the packets of a flow arrive.
func (n *Network) passesLocked(f flow) bool {
	isCut := slices.ContainsFunc(n.cuts, func(drops func(flow) bool) bool { return drops(f) })
	isLocal, hasRoute := f.from == f.to, f.to != nil && !isCut
	return isLocal || hasRoute
}

// latencyLocked returns how long data takes between two hosts.
func (n *Network) latencyLocked(a, b *Host) time.Duration {
	if a == b {
		return defaultLatency
	}
	return n.latency
}
