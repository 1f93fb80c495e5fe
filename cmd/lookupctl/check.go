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
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/usage"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/text"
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
			check, _, err := client.Get[api.Check](ctx, e.lookupd, api.PathCheck)
			if err != nil {
				return err
			}
			status, _, err := e.lookupd.Status(ctx)
			if err != nil {
				return err
			}
			findings := health.CheckSize(status.Peers, expect)
			if withProbe {
				findings = append(findings, probe(ctx, e.lookupd.AllowStale(), e.nsq, status.Peers).Findings()...)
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
func probe(ctx context.Context, lookupd *client.Client, nsq *nsqapi.Client, peers []api.PeerStatus) health.Probe {
	ping := func(names map[string]string) health.Pings {
		ctx, cancel := context.WithTimeout(ctx, lookupd.Timeout)
		defer cancel()
		unreachable, skipped := nsq.PingAll(ctx, slices.Collect(maps.Keys(names)), probeTimeout)
		return health.Pings{Names: names, Unreachable: unreachable, Skipped: skipped}
	}
	peersAt, nsqdsAt := map[string]string{}, map[string]string{}
	for _, peer := range peers {
		if peer.HTTPAddress != "" {
			peersAt[peer.HTTPAddress] = peer.Name
		}
	}
	nsqds, err := registeredNSQDs(ctx, lookupd)
	for _, n := range nsqds {
		nsqdsAt[n.Address] = string(n.ID)
	}
	p := health.Probe{Peers: peers, PeerPings: ping(peersAt), NSQDPings: ping(nsqdsAt), NSQDsErr: err}
	if !p.KnowsAllPeers() {
		return p
	}
	lists, _ := nsqapi.Map(nsqds, func(n nsqapi.NSQD) ([]string, error) { // The pings report unreachable nsqds.
		return nsq.Lookupds(ctx, n.Address, nsqapi.NSQDLookupds)
	})
	p.Lookupds = map[string][]string{}
	for i, n := range nsqds {
		p.Lookupds[string(n.ID)] = lists[i]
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
