package membership

import (
	"net"
	"net/netip"
	"slices"
)

// Twins returns the gossip addresses of other running processes that have this peer's ID.
func (g *Gossip) Twins() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.twins
}

// findTwins pings the other starts of this peer that gossip takes to be alive. It does so for a while after a crash,
// but only a running process responds to its name.
func (g *Gossip) findTwins() {
	self, others := g.cfg.Self(), map[string]string{}
	g.mu.Lock()
	for name, m := range g.members {
		if m.ID == self.ID && m.Epoch != self.Epoch && m.gossip != g.Addr() {
			others[name] = m.gossip
		}
	}
	g.mu.Unlock()
	var twins []string
	for name, address := range others {
		if at, err := netip.ParseAddrPort(address); err == nil {
			if _, err := g.list.Load().Ping(name, net.UDPAddrFromAddrPort(at)); err == nil {
				twins = append(twins, address)
			}
		}
	}
	slices.Sort(twins)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.twins = twins
}
