package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
)

// registeredNSQDs returns every nsqd that has a session, including the silent ones that FindNSQDs omits.
func registeredNSQDs(ctx context.Context, lookupd *client.Client) ([]nsqapi.NSQD, error) {
	producers, err := lookupd.Producers(ctx, "", "")
	if err != nil {
		return nil, err
	}
	resolver := lookupd.Resolver(ctx)
	return mapped(producers, func(p api.ProducerState) nsqapi.NSQD { return resolver.Resolve(p.ProducerInfo) }), nil
}

func listNSQDs(ctx context.Context, e *env, _ []string) error {
	list, err := e.lookupd.NSQDs(ctx)
	if err != nil {
		return err
	}
	type row struct {
		registry.NSQD
		Unread   int64    `json:"unread"`
		Lookupds []string `json:"lookupds"`
		Error    string   `json:"error,omitempty"`
		Away     bool     `json:"away,omitempty"` // It has a drain mark and is not connected.

		// IsLowerBound is true if Unread lacks messages that the nsqd has not counted since a crash.
		IsLowerBound bool `json:"lower_bound,omitempty"`
	}
	rows, errs := nsqapi.Map(list.NSQDs, func(n registry.NSQD) (row, error) {
		stats, statsErr := e.nsq.Stats(ctx, nsqapi.Listed(n), "")
		lookupds, err := e.nsq.Lookupds(ctx, n.HTTPAddress(), nsqapi.NSQDLookupds)
		unread := stats.Backlog("")
		r := row{NSQD: n, Unread: unread.N, IsLowerBound: unread.IsLowerBound, Lookupds: lookupds}
		return r, errors.Join(statsErr, err)
	})
	t := output.NewTable("NSQD", "STATE", "UNREAD", "LOOKUPDS", "+HTTP", "+VERSION", "+ZONE")
	t.SortByName = true
	for i, r := range rows {
		state, unread := "in use", countCell(r.Unread, r.IsLowerBound)
		switch {
		case errs[i] != nil:
			state, unread, rows[i].Error = "does not answer from here", "?", errs[i].Error()
		case r.Drained:
			state = "drained"
		case r.Draining:
			state = "draining"
		}
		t.Add(r.ID(), state, unread, strings.Join(r.Lookupds, " "), r.HTTPAddress(), r.Version, r.TopologyZone)
	}
	for _, n := range list.Away {
		state := "drained, not connected"
		if !n.Drained {
			state = "not connected, and may hold messages"
		}
		mark := registry.NSQD{Announced: n.ID, Draining: true, Drained: n.Drained}
		rows = append(rows, row{NSQD: mark, Error: state, Away: true})
		t.Add(n.ID, state, "", "", "", "", "")
	}
	if err := e.out.Table(rows, t); err != nil {
		return err
	}
	if e.out.Format == output.Plain || e.out.Format == output.Wide {
		noteDeparted(ctx, e)
	}
	return nil
}

// countCell returns the table cell for a number of messages. A lower bound ends with a plus sign.
func countCell(n int64, isLowerBound bool) any {
	if isLowerBound {
		return strconv.FormatInt(n, 10) + "+"
	}
	return n
}

// noteDeparted names the nsqds that have just left. It adds no rows, because scripts would take them for live nsqds.
func noteDeparted(ctx context.Context, e *env) {
	check, err := e.lookupd.Check(ctx)
	if err != nil {
		e.out.Notef("Cannot tell whether an nsqd has just left: %v", err)
	}
	for _, f := range check.Findings {
		if f.Rule == health.RuleDeparted && f.IsNote() {
			e.out.Notef("%s\n  -> %s; %s", f.What, f.Impact, f.Next)
		}
	}
}

func newSessions(e *env, use string) *cobra.Command {
	var prefix, state string
	run := func(ctx context.Context, e *env, _ []string) error {
		producers, err := e.lookupd.Producers(ctx, prefix, state)
		if err != nil {
			return err
		}
		t := output.NewTable("NSQD", "HTTP PORT", "HOST NAME", "VERSION", "SESSIONS", "+REMOTE ADDRESS", "+ZONE",
			"+REGION")
		t.SortByName = true
		for _, p := range producers {
			peers := strings.Join(mapped(p.Sessions, describeSession), ", ")
			t.Add(p.ID, p.HTTPPort, p.Hostname, p.Version, peers, p.RemoteAddress, p.TopologyZone, p.TopologyRegion)
		}
		return e.out.Table(api.ProducersPage{Producers: producers}, t)
	}
	cmd := e.view(use, "List the nsqds with the peers that hold their sessions", run)
	cmd.Flags().StringVar(&prefix, "prefix", "", "only nsqds whose address starts with this text")
	cmd.Flags().StringVar(&state, "state", "", "only nsqds with a session in this state: open, suspended or orphan")
	return cmd
}

func describeSession(s api.ProducerSession) string {
	if s.State == api.SessionOpen {
		return s.Peer
	}
	return s.Peer + " (" + s.State + ")"
}

func newShowNSQD(e *env) *cobra.Command {
	return e.command("show ADDRESS", "Show an nsqd (by TCP or HTTP address) and its sessions", showNSQD)
}

// findRegistered returns the nsqd that has an ID, or else the only one with that HTTP address or host name. Unlike
// FindNSQDs, it also finds one that is silent.
func findRegistered(ctx context.Context, lookupd *client.Client, name string) (api.ProducerState, error) {
	producers, err := lookupd.Producers(ctx, name, "")
	if err != nil {
		return api.ProducerState{}, err
	}
	if i := slices.IndexFunc(producers, func(p api.ProducerState) bool { return string(p.ID) == name }); i >= 0 {
		return producers[i], nil
	}
	producers, err = lookupd.Producers(ctx, "", "")
	resolver := lookupd.Resolver(ctx)
	producers = slices.DeleteFunc(producers, func(p api.ProducerState) bool {
		return !p.IsCalled(name) && resolver.Resolve(p.ProducerInfo).Address != name
	})
	switch {
	case err != nil:
		return api.ProducerState{}, err
	case len(producers) == 0:
		return api.ProducerState{}, fmt.Errorf("no nsqd %q; lookupctl nsqd sessions lists them", name)
	case len(producers) > 1:
		return api.ProducerState{}, fmt.Errorf("%d nsqds are called %q: give the address and the TCP port, such as %s",
			len(producers), name, producers[0].ID)
	}
	return producers[0], nil
}

func showNSQD(ctx context.Context, e *env, args []string) error {
	p, err := findRegistered(ctx, e.lookupd, args[0])
	if err != nil {
		return err
	}
	e.out.Captionf("%s: host %s, HTTP port %d, version %s, comes from %s",
		p.ID, p.Hostname, p.HTTPPort, p.Version, p.RemoteAddress)
	t := output.NewTable("PEER", "STATE", "LAST PING", "ENDS IN", "PENDING", "+SESSION")
	for _, s := range p.Sessions {
		t.Add(s.Peer, s.State, seconds(s.LastPing), seconds(s.EndsInSeconds), s.Pending, s.ID)
	}
	return e.out.Table(p, t)
}

func seconds(s *float64) string {
	if s == nil {
		return "-"
	}
	return fmt.Sprintf("%.1fs", *s)
}
