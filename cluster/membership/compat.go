package membership

import (
	"net"

	"github.com/lookupd/lookupd/registry"
)

// ResolveIP returns a peer's port at the IP address that it last used for gossip, or "" if that is not known.
//
// Deprecated: Use Gossip.AddressOf, which also knows the current members.
func (b *AddressBook) ResolveIP(id registry.NodeID) (address string) {
	known := b.find(id)
	_, port, portErr := net.SplitHostPort(known.Peer)
	ip, _, ipErr := net.SplitHostPort(known.Gossip)
	if portErr != nil || ipErr != nil {
		return ""
	}
	return net.JoinHostPort(ip, port)
}
