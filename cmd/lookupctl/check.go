package main

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/diagnose"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/usage"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

const probeTimeout = time.Second // for each address

var checkFormats = []string{"text", output.JSON, "prometheus", "nagios"}

func newCheck(e *env) *cobra.Command {
	var local, withProbe bool
	var format string
	var expect int
	cmd := e.view("check", "Find problems and show how to fix them",
		func(ctx context.Context, e *env, _ []string) error {
			if local {
				return localStatus(ctx, e, output.NagiosCodes[api.LevelCrit], output.NagiosCodes[api.LevelCrit])
			}
			if format != "" && !slices.Contains(checkFormats, format) {
				return usage.Errorf("--format %q: want one of %s", format, text.List(checkFormats))
			}
			lookupd := e.preferQuorum(ctx)
			check, _, err := client.Get[api.Check](ctx, lookupd, api.PathCheck)
			if err != nil {
				return err
			}
			status, _, err := lookupd.Status(ctx)
			if err != nil {
				return err
			}
			findings := health.CheckSize(status, expect)
			if withProbe {
				p := probe(ctx, lookupd.AllowStale(), e.nsq, status)
				findings = append(findings, p.Findings()...)
				findings = append(findings, diagnose.MovedPauses(ctx, lookupd.AllowStale(), e.nsq, status)...)
				if p.NSQDsErr == nil && p.Skipped == 0 { // Otherwise a registered nsqd could pass for a departed one.
					departures := health.Departures(health.Evidence{Status: status, NSQDs: p.NSQDs})
					health.CorrectAdvice(check, diagnose.StillRunning(ctx, departures))
				}
			}
			for _, f := range findings {
				check.Add(f)
			}
			e.out.Check(check, cmp.Or(format, e.out.Format))
			return exitError{code: output.NagiosCodes[check.Level]}
		})
	cmd.Long = cmd.Short + `. Reports what the queried peer sees, and tests from this host
whether each peer and nsqd is reachable at its advertised address.
Exit codes: 0 ok, 1 warning, 2 critical, 3 unknown.`
	f := cmd.Flags()
	f.BoolVar(&local, "local", false, "check only the local peer; for container health checks")
	f.BoolVarP(&e.quiet, "quiet", "q", false, "print nothing; only set the exit code")
	f.StringVar(&format, "format", "", text.List(checkFormats)+" (default text, or what -o says)")
	f.IntVar(&expect, "expect", 0, "expected number of peers")
	f.BoolVar(&withProbe, "probe", true, "test that this host reaches peers and nsqds at their advertised addresses")
	return cmd
}

// probe collects the facts that only this host can observe.
func probe(ctx context.Context, lookupd *client.Client, nsq *nsqapi.Client, status api.Status) health.Probe {
	p := health.Probe{Status: status, Now: time.Now(), PeerPings: pingPeers(ctx, nsq, status.Peers, lookupd.Timeout)}
	targets, _, err := diagnose.Targets(ctx, lookupd, "")
	p.NSQDsErr = err
	p.NSQDs = contactNSQDs(ctx, nsq, targets, lookupd.Timeout)
	p.Skipped = len(targets) - len(p.NSQDs)
	var failures map[registry.ProducerID]error
	p.Unregistered, failures = diagnose.Unregistered(ctx, lookupd, nsq, responding(targets, p.NSQDs))
	if p.KnowsAllPeers() {
		p.Lookupds = readLookupds(ctx, nsq, p.NSQDs)
	}
	// An nsqd can leave during any of those requests, so the registry is read after the last one.
	if p.Producers, p.ProducersErr = lookupd.Producers(ctx, "", ""); p.ProducersErr == nil {
		p.NSQDs = slices.DeleteFunc(p.NSQDs, func(n health.NSQD) bool {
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
	return p
}

// readLookupds returns the lookupd addresses of each nsqd that responds, by ID.
func readLookupds(ctx context.Context, nsq *nsqapi.Client, nsqds []health.NSQD) map[string][]string {
	lists, errs := nsqapi.Map(nsqds, func(n health.NSQD) ([]string, error) {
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

func pingPeers(ctx context.Context, nsq *nsqapi.Client, peers []api.PeerStatus, timeout time.Duration) health.Pings {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	pings := health.Pings{Names: map[string]string{}}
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
	ctx context.Context, nsq *nsqapi.Client, targets []diagnose.Target, timeout time.Duration,
) (contacted []health.NSQD) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	nsqds, errs := nsqapi.Map(targets, func(t diagnose.Target) (health.NSQD, error) {
		contactCtx, cancel := context.WithTimeout(ctx, 2*probeTimeout) // A contact takes several requests.
		defer cancel()
		topic := "lookupctl-check" // The statistics of a topic that does not exist are cheap, and include the health.
		if t.State == registry.IsDrained {
			topic = ""
		}
		return diagnose.Contact(contactCtx, nsq, t, topic), ctx.Err()
	})
	for i, n := range nsqds {
		if errs[i] == nil {
			contacted = append(contacted, n)
		}
	}
	return contacted
}

// responding returns the targets that are listed and whose statistics could be read.
func responding(targets []diagnose.Target, contacted []health.NSQD) []diagnose.Target {
	ok := map[registry.ProducerID]bool{}
	for _, n := range contacted {
		ok[n.ID] = n.HTTPErr == nil && n.State != registry.IsSilent
	}
	return slices.DeleteFunc(slices.Clone(targets), func(t diagnose.Target) bool { return !ok[t.ID] })
}
