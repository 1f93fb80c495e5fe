package nsqapi

import (
	"errors"
	"net/netip"
	"slices"
)

// These errors explain why a peer does not dial an announced address. They do not reveal what a name resolves to.
var (
	errNotUnicast     = errors.New("link-local, multicast and unspecified addresses are refused")
	errRemoteLoopback = errors.New("loopback is refused for a client on another host")
	errNotLoopback    = errors.New("refused, because this peer listens only on loopback")
	errNotAllowed     = errors.New("not in -tcp-allow-cidr")
)

// policy decides which announced addresses a peer may dial.
type policy struct {
	allow        []netip.Prefix
	loopbackOnly bool
	// byOperator is set if an administrator has chosen the nsqd, so that a client alone cannot cause the request. It
	// lifts the rate limit, and permits every address at which an nsqd can serve consumers.
	byOperator bool
}

// check returns an error unless a client at source may make the peer dial ip, which has no zone and is not IPv4-mapped.
func (p policy) check(ip, source netip.Addr) error {
	switch {
	case !ip.IsGlobalUnicast() && !ip.IsLoopback(): // Private addresses count as global.
		return errNotUnicast
	case p.byOperator:
		return nil
	case ip.IsLoopback() && !source.IsLoopback():
		return errRemoteLoopback
	case p.loopbackOnly && !ip.IsLoopback():
		return errNotLoopback
	case len(p.allow) > 0 && !slices.ContainsFunc(p.allow, func(n netip.Prefix) bool { return n.Contains(ip) }):
		return errNotAllowed
	}
	return nil
}
