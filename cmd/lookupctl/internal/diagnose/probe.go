package diagnose

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/why"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
)

const probeTimeout = time.Second // for each address

// Probe collects the facts for 'lookupctl check' that only this host can observe.
func Probe(ctx context.Context, lookupd *client.Client, nsq *nsqapi.Client, status api.Status) why.Probe {
	p := why.Probe{Status: status, Now: time.Now(), PeerPings: pingPeers(ctx, nsq, status.Peers, lookupd.Timeout)}
	targets, _, err := Targets(ctx, lookupd, "")
	p.NSQDsErr = err
	p.NSQDs = contactNSQDs(ctx, nsq, targets, lookupd.Timeout)
	p.Skipped = len(targets) - len(p.NSQDs)
	var failures map[registry.ProducerID]error
	p.Unregistered, failures = Unregistered(ctx, lookupd, nsq, responding(targets, p.NSQDs))
	if p.KnowsAllPeers() {
		p.Lookupds = readLookupds(ctx, nsq, p.NSQDs)
	}
	// An nsqd can leave during any of those requests, so the registry is read after the last one.
	if p.Producers, p.ProducersErr = lookupd.Producers(ctx, "", ""); p.ProducersErr == nil {
		p.NSQDs = slices.DeleteFunc(p.NSQDs, func(n why.NSQD) bool {
			return !slices.ContainsFunc(p.Producers, func(current api.ProducerState) bool { return current.ID == n.ID })
		})
	}
	for _, n := range p.NSQDs {
		p.UnregisteredErr = cmp.Or(p.UnregisteredErr, failures[n.ID])
	}
	for _, address := range slices.Sorted(maps.Keys(p.StrayLookupds())) {
		if conn, err := (&net.Dialer{Timeout: probeTimeout}).DialContext(ctx, "tcp", address); err != nil {
			p.Dead = append(p.Dead, address)
		} else {
			_ = conn.Close()
		}
	}
	if p.NSQDsErr == nil && p.Skipped == 0 { // Otherwise a registered nsqd could pass for a departed one.
		p.Running = stillRunning(ctx, why.Departures(why.Evidence{Status: status, NSQDs: p.NSQDs}))
	}
	return p
}

// readLookupds returns the lookupd addresses of each nsqd that responds, by ID.
func readLookupds(ctx context.Context, nsq *nsqapi.Client, nsqds []why.NSQD) map[string][]string {
	lists, errs := nsqapi.Map(nsqds, func(n why.NSQD) ([]string, error) {
		if n.HTTPErr != nil { // The rule "nsqds" reports it.
			return nil, n.HTTPErr
		}
		return nsq.Lookupds(ctx, n.HTTPAddress, nsqapi.NSQDLookupds)
	})
	byID := map[string][]string{}
	for i, n := range nsqds {
		if errs[i] == nil {
			byID[string(n.ID)] = lists[i]
		}
	}
	return byID
}

func pingPeers(ctx context.Context, nsq *nsqapi.Client, peers []api.PeerStatus, timeout time.Duration) why.Pings {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	pings := why.Pings{Names: map[string]string{}}
	for _, peer := range peers {
		if peer.HTTPAddress != "" {
			pings.Names[peer.HTTPAddress] = peer.Name
		}
	}
	pings.Unreachable, pings.Skipped = nsq.PingAll(ctx, slices.Collect(maps.Keys(pings.Names)), probeTimeout)
	return pings
}

// contactNSQDs contacts each nsqd as why does. It omits those for which the time ran out.
func contactNSQDs(
	ctx context.Context, nsq *nsqapi.Client, targets []Target, timeout time.Duration,
) (contacted []why.NSQD) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	nsqds, errs := nsqapi.Map(targets, func(t Target) (why.NSQD, error) {
		contactCtx, cancel := context.WithTimeout(ctx, 2*probeTimeout) // A contact takes several requests.
		defer cancel()
		topic := "lookupctl-check" // The statistics of a topic that does not exist are cheap, and include the health.
		if t.State == registry.IsDrained {
			topic = ""
		}
		return contact(contactCtx, nsq, t, topic), ctx.Err()
	})
	for i, n := range nsqds {
		if errs[i] == nil {
			contacted = append(contacted, n)
		}
	}
	return contacted
}

// responding returns the targets that are listed and whose statistics could be read.
func responding(targets []Target, contacted []why.NSQD) []Target {
	ok := map[registry.ProducerID]bool{}
	for _, n := range contacted {
		ok[n.ID] = n.HTTPErr == nil && n.State != registry.IsSilent
	}
	return slices.DeleteFunc(slices.Clone(targets), func(t Target) bool { return !ok[t.ID] })
}
