// Package migrate moves nsqds and nsqadmins from one set of lookupds to another without hiding them
// from consumers. Every step is idempotent. The package prints nothing and does not save the plan.
package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/usage"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// Migration carries out the steps of a Plan, and adds to it the nsqds that it discovers.
type Migration struct {
	Plan
	File     string // where the plan is stored; used in messages
	Lookupd  *client.Client
	NSQ      *nsqapi.Client
	Warn     func(error)           // receives failures that do not stop a step, possibly more than once
	Progress func(done, total int) // receives the number of topics compared so far

	sources []string // the nsqlookupds that responded to oldTopics
}

// Summary is what the steps after Prepare will do.
type Summary struct {
	Names  []api.Name // topics and channels to import
	Topics int        // topics to verify
	NSQDs  []string   // nsqds that do not have all peers yet
	Peers  []string   // TCP addresses of the peers

	Unconfirmed Unconfirmed // the channels among Names that were found on no nsqd
}

// Prepare fills in the plan. It keeps the original lists that an earlier run has recorded. The caller must
// show Summary.Unconfirmed to the operator, because the plan allows the import of these channels.
func (m *Migration) Prepare(ctx context.Context, from, fromTCP, nsqadmins []string) (Summary, error) {
	if len(m.From) > 0 && !sameSet(m.From, from) {
		return Summary{}, usage.Errorf("%s is the plan of another migration, from %s. "+
			"Delete the file, or choose another with --file", m.File, strings.Join(m.From, ", "))
	}
	if isNew := len(m.From) == 0; isNew {
		m.Unfinished = true
	}
	m.From, m.FromTCP = from, union(m.FromTCP, fromTCP)
	diff, err := m.Diff(ctx)
	if err != nil {
		return Summary{}, err
	}
	s := Summary{Topics: diff.Topics}
	for _, change := range diff.Import {
		s.Names = append(s.Names, api.Name(change.Name()))
	}
	if s.Peers, err = peerAddresses(ctx, m.Lookupd); err != nil {
		return s, err
	}
	for _, address := range nsqadmins {
		if m.NSQAdmins[address] == nil {
			m.NSQAdmins[address] = from // By default, nsqadmin shows its settings only to its own host.
			if list, err := m.NSQ.Lookupds(ctx, address, nsqapi.NSQAdminLookupds); err == nil {
				m.NSQAdmins[address] = subtract(list, m.To)
			}
		}
	}
	nsqds, err := m.oldNSQDs(ctx)
	if err != nil {
		return s, err
	}
	known, err := locate(ctx, m.Lookupd)
	if err != nil {
		return s, err
	}
	for _, address := range nsqds {
		if len(m.NSQDs[address]) == 0 {
			list, err := m.NSQ.Lookupds(ctx, known.target(address, nil).Address, nsqapi.NSQDLookupds)
			if err != nil {
				return s, fmt.Errorf("nsqd %s does not answer. "+
					"Run this command on a host that can reach its HTTP port: %w", address, err)
			}
			m.NSQDs[address] = subtract(list, s.Peers)
			m.FromTCP = union(m.FromTCP, m.NSQDs[address])
		}
	}
	if len(m.FromTCP) == 0 {
		return s, usage.Errorf("no nsqd knows the nsqlookupds: name their TCP addresses with --from-tcp")
	}
	add, err := m.Add(ctx)
	if err != nil {
		return s, err
	}
	for _, t := range add.Targets[:len(m.NSQDs)] {
		if t.Err != nil {
			m.Warn(fmt.Errorf("nsqd %s does not answer. If it is gone for good, delete it from %s: %w",
				t.announced, m.File, t.Err))
		} else if len(subtract(s.Peers, t.current)) > 0 {
			s.NSQDs = append(s.NSQDs, t.Address)
		}
	}
	s.Unconfirmed, err = m.findUnconfirmed(ctx, diff.Import)
	m.UnconfirmedChannels = s.Unconfirmed.Paths()
	return s, err
}

// Add plans to connect the nsqds and nsqadmins to lookupd as well as to the nsqlookupds.
func (m *Migration) Add(ctx context.Context) (*Switch, error) { return m.toLookupd(ctx, true) }

// Cutover plans to connect the nsqds and nsqadmins to lookupd only.
func (m *Migration) Cutover(ctx context.Context) (*Switch, error) { return m.toLookupd(ctx, false) }

func (m *Migration) toLookupd(ctx context.Context, keepOld bool) (*Switch, error) {
	peers, err := peerAddresses(ctx, m.Lookupd)
	if err != nil {
		return nil, err
	}
	targets, err := m.discover(ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range targets {
		original := t.Want
		if t.Want = m.To; t.isNSQD() {
			t.Want = peers
		}
		if keepOld {
			t.Want = union(original, t.Want)
		}
	}
	return newSwitch(ctx, m.NSQ, targets, keepOld, peerLinks{m.Lookupd, peers}), nil
}

// Rollback plans to restore the original lists. Unless finish is set, the nsqds stay connected to lookupd
// for the consumers that still use it. Rollback works while lookupd is down: it always returns a
// Switch, and an error only means that it may have missed nsqds that are not in the plan.
func (m *Migration) Rollback(ctx context.Context, finish bool) (*Switch, error) {
	targets, err := m.discover(ctx)
	if err != nil { // The cluster may have no quorum.
		m.Lookupd = m.Lookupd.AllowStale()
		targets, err = m.discover(ctx)
	}
	return newSwitch(ctx, m.NSQ, targets, !finish, oldLinks{m}), err
}

// CheckCoverage fails if either side lists an nsqd that has appeared since s was planned, and that s would leave out.
func (m *Migration) CheckCoverage(ctx context.Context, s *Switch) error {
	targets, _ := m.discover(ctx) // A rollback must work while lookupd is down.
	var missed []string
	for _, t := range targets {
		if !slices.ContainsFunc(s.Targets, func(planned *Target) bool { return planned.announced == t.announced }) {
			missed = append(missed, t.Address)
		}
	}
	if len(missed) > 0 {
		return fmt.Errorf("no nsqd was changed, because there are new ones (%s): run the command again",
			text.List(missed))
	}
	return nil
}

// IsCutOver reports whether all nsqds have left the nsqlookupds.
func (m *Migration) IsCutOver(ctx context.Context) bool {
	nsqds, err := m.oldNSQDs(ctx)
	return err == nil && len(nsqds) == 0 && len(m.NSQDs) > 0
}

// discover adds the nsqds that either side knows to the plan. It returns the plan's nsqds and then its
// nsqadmins, each with its original list. It does so even if lookupd fails.
func (m *Migration) discover(ctx context.Context) (targets []*Target, err error) {
	found, _ := m.oldNSQDs(ctx) // After the cutover, the nsqlookupds may be gone.
	known, err := locate(ctx, m.Lookupd)
	found = slices.AppendSeq(found, maps.Keys(known))
	for _, n := range known {
		if !slices.Contains(found, n.Address) { // An earlier release also recorded translated addresses.
			delete(m.NSQDs, n.Address)
		}
	}
	for _, address := range union(found, slices.Collect(maps.Keys(m.NSQDs))) {
		if len(m.NSQDs[address]) == 0 {
			m.NSQDs[address] = m.FromTCP
		}
		targets = append(targets, known.target(address, m.NSQDs[address]))
	}
	for _, admin := range slices.Sorted(maps.Keys(m.NSQAdmins)) {
		targets = append(targets, &Target{Address: admin, Setting: nsqapi.NSQAdminLookupds, Want: m.NSQAdmins[admin]})
	}
	return targets, err
}

// oldNSQDs returns the HTTP addresses of the nsqds that are connected to any nsqlookupd.
func (m *Migration) oldNSQDs(ctx context.Context) (addresses []string, err error) {
	nodes, errs := nsqapi.Map(m.From, func(from string) ([]registry.Node, error) { return m.NSQ.Nodes(ctx, from) })
	for _, n := range slices.Concat(nodes...) {
		addresses = append(addresses, n.HTTPAddress())
	}
	return addresses, requireOne(errs)
}

// requireOne takes the outcome of a request to each nsqlookupd, and returns an error if all have failed.
func requireOne(errs []error) error {
	if slices.Contains(errs, nil) {
		return nil
	}
	return fmt.Errorf("no nsqlookupd answers: %w", errors.Join(errs...))
}
