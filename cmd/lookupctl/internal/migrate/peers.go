package migrate

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/internal/nsqapi"
)

// This file plans the Switch of 'lookupctl nsqd set-lookupds'.

// ToAllPeers plans to give the named nsqds, or all nsqds, exactly the addresses of the cluster's peers. See
// KeepNSQLookupds for the addresses that must stay.
func ToAllPeers(ctx context.Context, lookupd *client.Client, nsq *nsqapi.Client, names []string) (*Switch, error) {
	peers, err := peerAddresses(ctx, lookupd)
	if err != nil {
		return nil, err
	}
	nsqds, err := lookupd.FindNSQDs(ctx, names...)
	if err != nil {
		return nil, err
	}
	if len(nsqds) == 0 {
		return nil, errors.New("no nsqd is connected: add -lookupd-tcp-address=" +
			strings.Join(peers, " -lookupd-tcp-address=") +
			" to their flags. If they use nsqlookupd, see 'lookupctl migrate'")
	}
	known, err := locate(ctx, lookupd)
	if err != nil {
		return nil, err
	}
	var targets []*Target
	for _, announced := range slices.Sorted(maps.Keys(known)) {
		if slices.Contains(nsqds, known[announced]) {
			targets = append(targets, known.target(announced, peers))
		}
	}
	return newSwitch(ctx, nsq, targets, false, peerLinks{lookupd, peers}), nil
}

// OtherLookupds has the addresses that the nsqds know besides those of lookupd. Each list is sorted.
type OtherLookupds struct {
	Listed     []string // These stay, because a migration file lists them.
	Responding []string // These stay, because an nsqlookupd responds there.
	Unreached  []string // These are removed, although it is unknown what runs there.

	// IsMigrationOver is true if peers seem to have replaced the nsqlookupds of the migration file.
	IsMigrationOver bool
}

// KeepNSQLookupds changes s so that it removes no nsqlookupd, because consumers may still depend on it. Those of the
// plan stay even if they are down, unless that migration is over: the plan is not marked as unfinished, a peer has
// taken one of its addresses, and no nsqlookupd responds at any other. Even then a silent one stays, because it may be
// behind a firewall.
func (s *Switch) KeepNSQLookupds(ctx context.Context, plan Plan) (OtherLookupds, error) {
	listed := plan.FromTCP
	var unlisted []string
	removesListed := false
	for _, t := range s.Targets {
		_, remove := t.Diff()
		rest := subtract(remove, listed)
		unlisted = append(unlisted, t.dialAddresses(rest...)...)
		removesListed = removesListed || len(rest) < len(remove)
	}
	otherListed := subtract(listed, s.peers())
	hasListedPeer := len(otherListed) < len(listed)
	mayBeOver := !plan.Unfinished && removesListed && hasListedPeer
	var expected []string
	if mayBeOver {
		for _, t := range s.Targets {
			expected = union(expected, t.dialAddresses(otherListed...))
		}
	}
	kinds := probeAll(ctx, union(unlisted, expected), expected)
	hasKind := func(addresses []string, kind serverKind) bool {
		return slices.ContainsFunc(addresses, func(address string) bool { return kinds[address] == kind })
	}

	others := OtherLookupds{IsMigrationOver: mayBeOver && !hasKind(expected, serverNSQLookupd)}
	for _, t := range s.Targets {
		if t.Err != nil { // Its nsqlookupds are unknown, and the operator would copy Want into its configuration.
			t.Want = nil
		}
		_, remove := t.Diff()
		for _, address := range remove {
			one, probed := []string{address}, t.dialAddresses(address)
			isReleased := others.IsMigrationOver && !hasKind(probed, serverUnreached)
			switch {
			case slices.Contains(listed, address) && !isReleased:
				t.Want, others.Listed = union(t.Want, one), union(others.Listed, one)
			case hasKind(probed, serverNSQLookupd):
				t.Want, others.Responding = union(t.Want, one), union(others.Responding, one)
			case hasKind(probed, serverUnreached), hasKind(probed, serverAbsent):
				others.Unreached = union(others.Unreached, one)
			}
		}
	}
	return others, ctx.Err()
}

// peers returns the TCP addresses of the peers to which s moves its targets, if it does.
func (s *Switch) peers() []string {
	links, _ := s.links.(peerLinks)
	return links.addresses
}

// dialAddresses returns where to probe addresses of the target's list. The nsqd may run on this host or on another, so
// a loopback address gives two.
func (t *Target) dialAddresses(addresses ...string) (all []string) {
	for _, address := range addresses {
		all = append(all, address, t.fromThisHost(address))
	}
	return all
}

// fromThisHost returns where to dial an address in the target's list. A loopback address means the target's host.
func (t *Target) fromThisHost(address string) string {
	host, port, err := net.SplitHostPort(address)
	targetHost, _, _ := net.SplitHostPort(t.Address) // The address was joined from a host and a port.
	if err != nil || !isOwnHost(host) || isOwnHost(targetHost) {
		return address
	}
	return net.JoinHostPort(targetHost, port)
}

// isOwnHost reports whether a host stands for the machine of whoever dials it.
func isOwnHost(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || host == "localhost" || ip.IsLoopback() || ip.IsUnspecified()
}
