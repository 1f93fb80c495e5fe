package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/internal/text"
)

const (
	connectTimeout  = time.Minute // An nsqd retries a failed connection every 15 seconds.
	disconnectDelay = time.Second // The lookupds notice a closed connection within this time.
	minBackoff      = 20 * time.Millisecond
	maxBackoff      = 2 * time.Second
)

// Target is an nsqd or nsqadmin whose list of lookupds is to change.
type Target struct {
	Address string   // its HTTP address in this host's network
	Setting string   // nsqapi.NSQDLookupds or nsqapi.NSQAdminLookupds
	Want    []string // the new list, or nil if that is unknown
	Err     error    // the first failure, after which the target is left alone

	current   []string
	announced string      // the HTTP address that an nsqd announces
	nsqd      nsqapi.NSQD // set if lookupd lists the nsqd
}

func (t *Target) isNSQD() bool { return t.Setting == nsqapi.NSQDLookupds }

// Flag returns the command-line flag that overrides Setting.
func (t *Target) Flag() string {
	if t.isNSQD() {
		return "-lookupd-tcp-address"
	}
	return "-lookupd-http-address"
}

// Diff returns the addresses that are still to be added and removed. A failed target has none.
func (t *Target) Diff() (add, remove []string) {
	if t.Err != nil {
		return nil, nil
	}
	return subtract(t.Want, t.current), subtract(t.current, t.Want)
}

// losesLookupd reports whether t is an nsqd from which an address is still to be removed.
func (t *Target) losesLookupd() bool {
	_, remove := t.Diff()
	return t.isNSQD() && len(remove) > 0
}

// Switch is a planned change of the lookupd lists of several targets.
type Switch struct {
	Targets []*Target
	nsq     *nsqapi.Client
	links   links
}

// newSwitch reads the targets' current lists. With keep, no target loses an address that it has now.
func newSwitch(ctx context.Context, nsq *nsqapi.Client, targets []*Target, keep bool, l links) *Switch {
	nsqapi.Map(targets, func(t *Target) (any, error) {
		if t.current, t.Err = nsq.Lookupds(ctx, t.Address, t.Setting); keep {
			t.Want = union(t.Want, t.current)
		}
		if t.Err == nil && t.nsqd.ID != "" {
			t.Err = nsq.CheckIdentity(ctx, t.nsqd)
		}
		return nil, t.Err
	})
	return &Switch{Targets: targets, nsq: nsq, links: l}
}

// IsRollback reports whether s moves the targets back to the nsqlookupds.
func (s *Switch) IsRollback() bool {
	_, ok := s.links.(oldLinks)
	return ok
}

// DisconnectsNSQDs reports whether s removes an address from any nsqd.
func (s *Switch) DisconnectsNSQDs() bool {
	return slices.ContainsFunc(s.Targets, (*Target).losesLookupd)
}

// HasFailedNSQD reports whether one of the nsqds could not be read or changed.
func (s *Switch) HasFailedNSQD() bool {
	return slices.ContainsFunc(s.Targets, func(t *Target) bool { return t.isNSQD() && t.Err != nil })
}

// Apply changes the lists. It removes old addresses only once the nsqds use the new ones, so that a
// wrong address cannot hide an nsqd. The failure of one target is stored in its Err and stops no other.
func (s *Switch) Apply(ctx context.Context) error {
	s.failChanged(ctx)
	if peers, ok := s.links.(peerLinks); ok {
		if err := s.addOneByOne(ctx, peers); err != nil {
			return err
		}
	}
	s.set(ctx, s.Targets, func(t *Target) []string { return union(t.current, t.Want) })
	var nsqds []string
	both, removes := map[*Target][]string{}, false
	for _, t := range s.Targets {
		_, remove := t.Diff()
		both[t], removes = t.current, removes || len(remove) > 0
		if t.Err == nil && t.isNSQD() {
			nsqds = append(nsqds, t.announced)
		}
	}
	check := func(ctx context.Context) error { return s.links.check(ctx, nsqds) }
	if err := retry(ctx, connectTimeout, check); err != nil {
		return fmt.Errorf("the old addresses are not removed yet, because the new ones are not confirmed: %w", err)
	}
	if !removes {
		return nil
	}
	s.set(ctx, s.Targets, func(t *Target) []string { return t.Want })
	// A wanted address that was in the list already has not been tested, and may never have worked.
	periodic.Sleep(ctx, disconnectDelay)
	if err := check(ctx); err != nil {
		if unconfirmed := s.restore(ctx, both); len(unconfirmed) > 0 {
			return fmt.Errorf("the old addresses were sent back, but %s may still lack them: %w",
				text.List(unconfirmed), err)
		}
		return fmt.Errorf("an old address may still be needed, so all of them are back: %w", err)
	}
	return nil
}

// restore undoes the removals even after Ctrl-C, and returns the targets for which the result is unknown. A removal
// whose request has failed may have taken effect already, or may still arrive after the restored list.
func (s *Switch) restore(ctx context.Context, before map[*Target][]string) (unconfirmed []string) {
	changed := slices.DeleteFunc(slices.Clone(s.Targets), func(t *Target) bool { return sameSet(t.current, before[t]) })
	_, errs := nsqapi.Map(changed, func(t *Target) (any, error) {
		return nil, s.nsq.SetLookupds(context.WithoutCancel(ctx), t.Address, t.Setting, before[t])
	})
	for i, t := range changed {
		t.Err = cmp.Or(t.Err, errs[i])
		if t.Err != nil {
			unconfirmed = append(unconfirmed, t.Address)
		}
	}
	return unconfirmed
}

// failChanged fails each target whose list is no longer the one that s was planned for, because a list can only be
// replaced as a whole.
func (s *Switch) failChanged(ctx context.Context) {
	nsqapi.Map(s.Targets, func(t *Target) (any, error) {
		if add, remove := t.Diff(); len(add)+len(remove) > 0 {
			var now []string
			if now, t.Err = s.nsq.Lookupds(ctx, t.Address, t.Setting); t.Err == nil && !sameSet(now, t.current) {
				t.Err = errors.New("its list has changed since it was shown")
			}
		}
		return nil, t.Err
	})
}

// set sends a new list to each target that needs one and has not failed.
func (s *Switch) set(ctx context.Context, targets []*Target, listOf func(*Target) []string) {
	nsqapi.Map(targets, func(t *Target) (any, error) {
		if list := listOf(t); t.Err == nil && !sameSet(t.current, list) {
			t.current, t.Err = list, s.nsq.SetLookupds(ctx, t.Address, t.Setting, list)
		}
		return nil, t.Err
	})
}

// addOneByOne adds one peer address at a time, and waits for a new connection from each nsqd. An
// existing session proves nothing, because an old address may lead to the same peer. An nsqd that does
// not connect fails, and keeps its old addresses.
func (s *Switch) addOneByOne(ctx context.Context, peers peerLinks) error {
	byAddress := map[string][]*Target{}
	for _, t := range s.Targets {
		add, _ := t.Diff()
		for _, address := range add { // After a cutover, this includes the nsqlookupds.
			if t.isNSQD() && slices.Contains(peers.addresses, address) {
				byAddress[address] = append(byAddress[address], t)
			}
		}
	}
	unreachable := map[*Target][]string{}
	for _, address := range slices.Sorted(maps.Keys(byAddress)) {
		before, err := peers.producers(ctx)
		if err != nil {
			return err
		}
		waiting := byAddress[address]
		s.set(ctx, waiting, func(t *Target) []string { return union(t.current, []string{address}) })
		_ = retry(ctx, connectTimeout, func(ctx context.Context) error { // The failed targets remain in waiting.
			now, _ := peers.producers(ctx) // After an error, no nsqd counts as connected.
			waiting = slices.DeleteFunc(waiting, func(t *Target) bool {
				p, connected := now[t.announced]
				return t.Err != nil || connected && p.RemoteAddress != before[t.announced].RemoteAddress
			})
			if len(waiting) > 0 {
				return errors.New("not connected yet")
			}
			return nil
		})
		s.set(ctx, waiting, func(t *Target) []string { return subtract(t.current, []string{address}) })
		for _, t := range waiting {
			unreachable[t] = append(unreachable[t], address)
		}
	}
	for t, addresses := range unreachable {
		t.Want = t.current
		t.Err = cmp.Or(t.Err, fmt.Errorf("it does not reach %s, so it keeps its old addresses. Check the "+
			"-broadcast-address of that peer, and the name and the firewall from the nsqd's host",
			text.List(addresses)))
	}
	return ctx.Err()
}

// retry calls fn with exponential backoff until it succeeds or the timeout expires. It returns the error
// of the last complete attempt, which says more than that of an attempt that was cut off.
func retry(ctx context.Context, timeout time.Duration, fn func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	last := fn(ctx)
	for backoff := minBackoff; last != nil && periodic.Sleep(ctx, backoff); backoff = min(2*backoff, maxBackoff) {
		if err := fn(ctx); err == nil || ctx.Err() == nil {
			last = err
		}
	}
	return last
}
