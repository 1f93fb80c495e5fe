package migrate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/internal/text"
)

const statusInterval = 200 * time.Millisecond

// links observes the connections from nsqds to the lookupds to which a Switch moves them.
type links interface {
	// check returns an error unless the nsqds with these announced HTTP addresses are all connected.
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
type peerLinks struct {
	lookupd   *client.Client
	addresses []string // the TCP addresses of the members
}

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

// producers returns the producers that have an open session, by announced HTTP address.
func (l peerLinks) producers(ctx context.Context) (map[string]api.ProducerState, error) {
	list, err := l.lookupd.Producers(ctx, "", api.SessionOpen)
	producers := map[string]api.ProducerState{}
	for _, p := range list {
		producers[p.HTTPAddress()] = p
	}
	return producers, err
}

// directory holds the nsqds that lookupd lists, by announced HTTP address. Only that address is the same
// in lookupd and in the nsqlookupds, and from every network.
type directory map[string]nsqapi.NSQD

func locate(ctx context.Context, lookupd *client.Client) (directory, error) {
	producers, err := lookupd.Producers(ctx, "", "")
	if err != nil {
		return nil, err
	}
	listed, err := lookupd.FindNSQDs(ctx)
	d := directory{}
	for _, p := range producers {
		if i := slices.IndexFunc(listed, func(n nsqapi.NSQD) bool { return n.ID == p.ID }); i >= 0 {
			d[p.HTTPAddress()] = listed[i]
		}
	}
	return d, err
}

// target returns the Target for an nsqd. It uses the announced address if lookupd does not list the nsqd.
func (d directory) target(announced string, want []string) *Target {
	n := d[announced]
	return &Target{
		Address: cmp.Or(n.Address, announced), Setting: nsqapi.NSQDLookupds, Want: want, announced: announced, nsqd: n,
	}
}

// peerAddresses returns the TCP addresses at which nsqds reach the members of the cluster. A busy peer may miss
// one status request, so it counts as down only when the client's timeout has passed.
func peerAddresses(ctx context.Context, lookupd *client.Client) ([]string, error) {
	lookupd.OutwaitStatusCache(ctx)
	deadline := time.Now().Add(lookupd.Timeout)
	for {
		status, _, err := lookupd.Status(ctx)
		if err != nil {
			return nil, err
		}
		addresses, err := memberAddresses(status.Peers)
		if err == nil || time.Now().After(deadline) || !periodic.Sleep(ctx, statusInterval) {
			return addresses, err
		}
	}
}

func memberAddresses(peers []api.PeerStatus) (addresses []string, _ error) {
	for _, p := range peers {
		if p.Role == api.RoleJoining {
			continue
		}
		if p.TCPAddress == "" {
			return nil, fmt.Errorf("%s is down, so its address is not known: "+
				"start it, or wait for it. Only if its host is gone for good: %s",
				p.Name, text.Command("peer remove", p.Name))
		}
		addresses = append(addresses, p.TCPAddress)
	}
	return addresses, nil
}
