package migrate

import (
	"context"
	"fmt"
	"slices"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
)

// links observes the connections from nsqds to the lookupds to which a Switch moves them.
type links interface {
	// check returns an error unless the nsqds with these HTTP addresses are all connected.
	check(ctx context.Context, nsqds []string) error
}

// oldLinks requires a connection to at least one nsqlookupd.
type oldLinks struct{ migration *Migration }

func (l oldLinks) check(ctx context.Context, nsqds []string) error {
	connected, err := l.migration.oldNSQDs(ctx)
	if missing := subtract(nsqds, connected); err == nil && len(missing) > 0 {
		return fmt.Errorf("no nsqlookupd knows these nsqds yet: %s", text.List(missing))
	}
	return err
}

// peerLinks requires a connection to every member of the cluster.
type peerLinks struct{ lookupd *client.Client }

func (l peerLinks) check(ctx context.Context, nsqds []string) error {
	status, _, err := l.lookupd.Status(ctx)
	if err != nil {
		return err
	}
	producers, err := l.producers(ctx)
	if err != nil {
		return err
	}
	for _, p := range status.Peers {
		isOpen := func(s api.ProducerSession) bool { return s.Peer == p.Name && s.State == api.SessionOpen }
		for _, nsqd := range nsqds {
			if p.Role != api.RoleJoining && !slices.ContainsFunc(producers[nsqd].Sessions, isOpen) {
				return fmt.Errorf("nsqd %s is not connected to peer %s. "+
					"Check that it can reach %s, then run the command again", nsqd, p.Name, p.TCPAddress)
			}
		}
	}
	return nil
}

// producers returns the cluster's producers by HTTP address.
func (l peerLinks) producers(ctx context.Context) (map[string]api.ProducerState, error) {
	list, err := l.lookupd.Producers(ctx, "", "")
	producers, resolver := map[string]api.ProducerState{}, l.lookupd.Resolver(ctx)
	for _, p := range list {
		producers[resolver.Resolve(p.ProducerInfo).Address] = p
	}
	return producers, err
}

// peerAddresses returns the TCP addresses at which nsqds reach the members of the cluster.
func peerAddresses(ctx context.Context, lookupd *client.Client) (addresses []string, _ error) {
	status, _, err := lookupd.Status(ctx)
	for _, p := range status.Peers {
		if p.Role == api.RoleJoining {
			continue
		}
		if p.TCPAddress == "" {
			return nil, fmt.Errorf("%s is down, so its address is not known: "+
				"start it, or remove it for good with 'lookupctl peer remove %s'", p.Name, p.Name)
		}
		addresses = append(addresses, p.TCPAddress)
	}
	return addresses, err
}
