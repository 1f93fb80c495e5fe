package session

import (
	"slices"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// plan is the list of commands that make the registry agree with a batch.
type plan struct {
	id       registry.SessionID
	producer registry.ProducerID
	commands []registry.Command
	index    uint64 // index is the log index up to which the plan's outcome is known.

	presence presence // presence is that of the session after the commands.
	opens    bool     // opens is set if the commands begin with an OpenSession.
	partial  bool     // partial is set if the batch's names are left to the next plan.
	// needsBarrier is set if the plan omits a command because of this peer's state, which may lag behind the log.
	needsBarrier bool
	// registers has the names whose REGISTER the plan settles, with a command or without.
	registers []registry.Name
}

// plan compares a batch with the registry. It reads the registry first and the connections second, because no View may
// be open under Manager.mu. It returns nil if the session is lost, or if it needs a read barrier and has not had one.
func (s *session) plan(b *batch, afterBarrier bool) (*plan, error) {
	r, err := s.read(b)
	if err != nil {
		return nil, err
	}
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	p := &plan{id: s.id, producer: s.producer, index: r.index}
	switch {
	case len(s.connections) == 0:
		p.addClose(r.names)
		return p, nil
	case s.presence == lost:
		return nil, nil
	}

	s.planPresenceLocked(p)
	if p.opens && slices.ContainsFunc(r.names, plannedName.isHeld) {
		// What this peer holds now may be released before the session is open, or by opening it.
		p.partial, s.proposedID = true, s.id
		return p, nil
	}

	// A connection that has not declared all its names yet says nothing about the others.
	sweep := b.sweep && s.isCompleteLocked()
	s.decideLocked(b, r, sweep)
	p.addNames(r.names, sweep)
	if p.needsBarrier && !afterBarrier {
		return nil, nil
	}
	s.proposedID = s.id
	if b.sweep && !sweep {
		s.needsSweep = true
	}
	s.deferRefusedLocked(b, r.names, p.index)
	p.endSpentTombstones(r.names)
	return p, nil
}

// read returns what the registry says about a batch.
func (s *session) read(b *batch) (r reading, err error) {
	s.m.mu.Lock()
	closing := len(s.connections) == 0
	var nsqd registry.ProducerInfo
	if !closing {
		nsqd = s.newestLocked().info
	}
	s.m.mu.Unlock()
	diskLow := s.m.cfg.Cluster.DiskLow()
	err = s.m.cfg.Cluster.View(func(v *store.View) error {
		closesInSteps := closing && v.CountNames(s.producer, registry.MaxAdopted+1) > registry.MaxAdopted
		r = s.readNames(v, b, b.sweep || closesInSteps, diskLow)
		r.readBareTopics(v, nsqd)
		return nil
	})
	return r, err
}

// addClose adds the commands that close the session. CloseSession releases all names at once, which for a very large
// nsqd would keep lookups waiting, so such an nsqd's topics are released one by one first.
func (p *plan) addClose(names []plannedName) {
	if len(names) > registry.MaxAdopted {
		for _, n := range names {
			if n.isHeld() && n.isTopic() {
				p.add(registry.Release(p.unregister(n.Name)))
			}
		}
	}
	p.add(registry.CloseSession{Session: p.id, Producer: p.producer})
}

// planPresenceLocked adds the commands that open, suspend or resume the session.
func (s *session) planPresenceLocked(p *plan) {
	current := s.presence
	if current == opening {
		newest := s.newestLocked()
		p.add(registry.OpenSession{Session: s.id, Producer: newest.info, StartTime: newest.startTime})
		p.opens, current = true, active
	}
	p.presence = active
	if s.silent {
		p.presence = suspended
	}
	switch p.presence {
	case current:
	case suspended:
		p.add(registry.SuspendSession{Session: s.id, Producer: s.producer})
	default:
		p.add(registry.ResumeSession{Session: s.id, Producer: s.producer})
	}
}

// addNames adds the commands that carry out the action of each name. Each topic must come before its channels.
func (p *plan) addNames(names []plannedName, sweep bool) {
	p.needsBarrier = sweep // This peer may hold more names than its state shows.
	removedTopic := ""     // The plan gives up this topic, and with it all its channels.
	for i, n := range names {
		if n.kind.isReplay() {
			p.needsBarrier = true // The state may lack the deletion that makes the replay obsolete.
		}
		if n.Topic == removedTopic {
			p.addChannelOfRemovedTopic(n)
			continue
		}
		p.addRemoval(n)
		if n.isTopic() && n.action.removes() {
			removedTopic = n.Topic
		}
		if !n.action.isForDeclared() {
			continue
		}
		isRemoved := n.Topic == removedTopic
		if i+1 < len(names) && n.isTopicOf(names[i+1]) && names[i+1].needsRegister(isRemoved) {
			p.settle(n) // The channel's command registers the topic too.
		} else {
			p.addRegister(n, isRemoved)
		}
	}
}

// addChannelOfRemovedTopic adds the commands for a channel that the command for its topic has given up already.
func (p *plan) addChannelOfRemovedTopic(n plannedName) {
	switch {
	case n.action.isForDeclared():
		p.addRegister(n, true)
	case n.action.reportsDeletion() && registry.IsEphemeral(n.Topic):
		p.addRemoval(n)
	}
}

// addRemoval adds the commands with which this peer gives up a name, if its action has any.
func (p *plan) addRemoval(n plannedName) {
	switch n.action {
	case doUnregister, doRenew:
		p.add(p.unregister(n.Name))
	case doRelease:
		p.add(registry.Release(p.unregister(n.Name)))
	case doReportDeletion, doReportDeletionWithTopic:
		p.add(p.register(n), p.unregister(n.Name))
		p.settle(n)
		if n.action == doReportDeletionWithTopic {
			p.add(p.unregister(registry.Name{Topic: n.Topic}))
		}
	case doVerifyGone:
		p.needsBarrier = true
	}
}

// addRegister adds the command for a declared name, unless this peer holds it or must refuse it. topicRemoved says that
// an earlier command of the plan gives up its topic.
func (p *plan) addRegister(n plannedName, topicRemoved bool) {
	if n.needsRegister(topicRemoved) {
		p.add(p.register(n))
	} else {
		p.needsBarrier = true
	}
	p.settle(n)
}

// settle records that a name's REGISTER has its outcome once the plan is committed.
func (p *plan) settle(n plannedName) {
	if n.action != doDefer {
		p.registers = append(p.registers, n.Name)
	}
}

func (p *plan) add(commands ...registry.Command) { p.commands = append(p.commands, commands...) }

func (p *plan) register(n plannedName) registry.Command {
	var command registry.Command = registry.Register(p.unregister(n.Name))
	if n.wantsRepair {
		command = registry.RegisterAndRepair{Session: p.id, Producer: p.producer, Topic: n.Topic}
	}
	return registry.UnlessDeleted{Command: command, After: n.after}
}

func (p *plan) unregister(name registry.Name) registry.Unregister {
	return registry.Unregister{Session: p.id, Producer: p.producer, Topic: name.Topic, Channel: name.Channel}
}
