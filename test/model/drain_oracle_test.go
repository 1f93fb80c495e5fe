package model_test

import (
	"context"
	"errors"
	"time"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
)

// drain is the truth about the drain of the nsqd at an address.
type drain struct {
	busy      bool // The nsqd has messages.
	changedAt time.Duration
	requested bool // An operator's latest command has started a drain.
}

// drain is an operator who starts or cancels a drain, while the nsqd's messages come and go.
func (s *script) drain() {
	n := pick(s, s.nsqds...)
	set := func(busy bool) func() {
		return func() {
			s.notef("%s has messages: %t", n.address, busy)
			n.drain.busy, n.drain.changedAt = busy, s.now()
		}
	}
	set(s.chance(2))()
	s.later(s.duration(), set(s.chance(2)))
	command := registry.SetDrain{Producer: n.id(), On: !s.chance(4)}
	s.admin(registry.Asked{Command: command, By: "192.0.2.200"}, registry.Name{}, nil)
}

// emptyProbe finds an nsqd empty if it has had no message since the previous probe.
func (c network) emptyProbe(nsqd registry.ProducerInfo) func(context.Context) (bool, error) {
	var previous time.Duration
	return func(ctx context.Context) (empty bool, _ error) {
		c.w.mu.Lock()
		defer c.w.mu.Unlock()
		if c.dead {
			return false, context.Canceled
		}
		err := c.send(ctx, exchange{to: c.w.nsqd(nsqd.ID())}, func(p *process) error {
			if p.info.Hostname != nsqd.Hostname {
				return errRefused
			}
			empty, previous = !p.drain.busy && p.drain.changedAt < previous, c.w.now()
			return nil
		})
		if err != nil {
			previous = 0
			return false, errors.Join(nsqapi.ErrNoSample, err)
		}
		return empty, nil
	}
}

// trackDrain notes what operators want, and checks that no drain finishes early.
func (o *oracle) trackDrain(c registry.Command, result registry.Result) {
	w := o.w
	switch c := c.(type) {
	case registry.Asked:
		set := c.Command.(registry.SetDrain)
		w.nsqd(set.Producer).requested = set.On
	case registry.FinishDrain:
		o.checked(ruleDrained)
		n := w.nsqd(c.Producer)
		if result == registry.ResultChanged && n.busy && n.drain.changedAt < w.log[c.SetAt-1].at {
			o.violated(ruleDrained, "lookups omit %s, which has had messages throughout its drain", n.address)
		}
	}
}

// checkDrains checks that the drains are those that operators want, and that they hide exactly the empty nsqds.
func (o *oracle) checkDrains() {
	for _, n := range o.w.nsqds {
		mark, marked := o.reference.Drains[n.id()]
		switch {
		case marked != n.requested && (marked || n.hardware == 0): // A drain ends when another host takes the address.
			o.violated(ruleDrained, "%s has a drain: %t, but operators want: %t", n.address, marked, n.requested)
		case marked && n.process != nil && n.httpBlocks == 0 && mark.Finished == n.busy:
			o.violated(ruleDrained, "%s has messages: %t, and lookups omit it: %[2]t", n.address, n.busy)
		}
	}
}
