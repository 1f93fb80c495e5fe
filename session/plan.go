package session

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// plan is the list of commands that make the registry agree with a batch.
type plan struct {
	id        registry.SessionID
	producer  registry.ProducerID
	commands  []registry.Command
	opens     bool
	partial   bool            // partial is set if the batch's names are left to the next plan.
	presence  presence        // presence is that of the session after the commands.
	registers []registry.Name // registers has the names whose REGISTER the plan settles, with a command or without.
	index     uint64          // index is the log index up to which the plan's outcome is known.
}

// nameState is what the connections and the registry have of a name.
type nameState struct {
	registry.Name
	change
	declared  bool
	exists    bool
	held      bool  // held is set if this peer holds the name for the nsqd.
	deleted   bool  // deleted is set if the name was deleted after change.after.
	obsolete  bool  // obsolete is set if a replay would create a name that must stay deleted.
	postponed bool  // postponed is set if an unconfirmed replay finds that another peer has the nsqd by now.
	repair    bool  // repair is set if the name is a topic whose channels the leader may create on the nsqd.
	inherited bool  // inherited is set if an earlier connection, perhaps of an exiting process, unregistered the name.
	topicGone bool  // topicGone is set if the topic of a transient channel is not declared either.
	refusal   error // refusal says why the name cannot be registered now.

	tombstonedAt uint64 // tombstonedAt is the log index of the topic's tombstone. It is read only if spentUpTo is set.
}

// plan compares a batch with the registry. It returns nil if it needs a read barrier first and fresh is false.
func (s *session) plan(b *batch, fresh bool) (*plan, error) {
	m, p := s.m, &plan{producer: s.producer}
	m.mu.Lock()
	closing := len(s.connections) == 0
	m.mu.Unlock()
	var names []nameState
	diskLow := m.cfg.Cluster.DiskLow()
	err := m.cfg.Cluster.View(func(v *store.View) error {
		p.index, _ = v.Applied()
		// CloseSession releases all names at once, which for a very large nsqd would keep lookups waiting.
		sweep := b.sweep || closing && v.CountNames(s.producer, registry.MaxAdopted+1) > registry.MaxAdopted
		names = s.readNames(v, b, sweep, diskLow)
		return nil
	})
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if p.id = s.id; len(s.connections) == 0 {
		for _, n := range names {
			if n.held && n.Channel == "" && len(names) > registry.MaxAdopted {
				p.commands = append(p.commands, registry.Release(p.unregister(n.Name)))
			}
		}
		p.commands = append(p.commands, registry.CloseSession{Session: s.id, Producer: s.producer})
		return p, nil
	}
	if s.presence == lost {
		return nil, nil
	}
	s.planPresenceLocked(p)
	if p.partial = p.opens && slices.ContainsFunc(names, func(n nameState) bool { return n.held }); p.partial {
		s.proposedID = s.id
		return p, nil // What this peer holds now may be released before the session is open, or by opening it.
	}
	sweep := b.sweep && s.isCompleteLocked()
	for i := range names {
		s.completeLocked(b, &names[i])
	}
	if certain := p.addNames(names, sweep); !certain && !fresh {
		return nil, nil
	}
	s.proposedID, s.needsSweep = s.id, s.needsSweep || b.sweep && !sweep
	s.deferRefusedLocked(b, names, p.index)
	p.endSpentTombstones(names)
	return p, nil
}

// planPresenceLocked adds the commands that open, suspend or resume the session.
func (s *session) planPresenceLocked(p *plan) {
	current := s.presence
	if p.opens = current == opening; p.opens {
		newest := s.newestLocked()
		open := registry.OpenSession{Session: s.id, Producer: newest.info, StartTime: newest.startTime}
		p.commands, current = append(p.commands, open), active
	}
	if p.presence = active; s.silent {
		p.presence = suspended
	}
	switch {
	case p.presence == current:
	case s.silent:
		p.commands = append(p.commands, registry.SuspendSession{Session: s.id, Producer: s.producer})
	default:
		p.commands = append(p.commands, registry.ResumeSession{Session: s.id, Producer: s.producer})
	}
}

// readNames returns the registry's side of the names in a batch, and with sweep of all names that this peer holds for
// the nsqd. Each topic comes before its channels.
func (s *session) readNames(v *store.View, b *batch, sweep, diskLow bool) []nameState {
	cfg, sorted := &s.m.cfg, slices.Collect(maps.Keys(b.changes))
	if sweep {
		sorted = append(sorted, v.Held(cfg.Node, s.producer)...)
	}
	slices.SortFunc(sorted, compareNames)
	names, room := make([]nameState, 0, len(sorted)), cfg.Limits.Room(v)
	isUnconfirmed := func(name registry.Name) bool { return b.changes[name].unconfirmed }
	elsewhere := slices.ContainsFunc(sorted, isUnconfirmed) && readProducerRow(v, cfg.Node, s.producer).elsewhere
	format, _ := v.Format()
	for _, name := range slices.Compact(sorted) {
		n := nameState{Name: name, change: b.changes[name]}
		n.held = v.Holds(cfg.Node, s.producer, name.Topic, name.Channel)
		n.exists = n.held || v.Exists(name.Topic, name.Channel)
		if n.spentUpTo != 0 {
			n.tombstonedAt = v.TombstonedAt(name.Topic, s.producer)
		}
		// An ephemeral name is new whenever its only nsqd reconnects, and needs no space once that has left.
		createsDurable := !n.exists && !registry.IsEphemeral(name.Topic) &&
			(!registry.IsEphemeral(name.Channel) || !v.Exists(name.Topic, ""))
		n.deleted = !n.exists && v.DeletedAfter(name, n.after)
		// Before format 5, a durable channel may be missing only because it went with its ephemeral topic.
		wasRemoved := !n.exists && isDurable(name) && (n.deleted || v.Exists(name.Topic, ""))
		if n.obsolete = n.replay && (createsDurable || wasRemoved); n.relisted {
			n.obsolete = n.deleted
		}
		n.postponed = n.unconfirmed && !n.held && elsewhere
		// A confirmed deletion of these names keeps channels from nsqds.
		isDurableChannel := name.Channel != "" && isDurable(name)
		isEphemeralTopic := name.Channel == "" && !isDurable(name)
		n.inherited = n.unregistered && (isDurableChannel || isEphemeralTopic) && format >= store.RepairFormat
		n.transient = n.transient && !n.held && !n.deleted && format >= store.RepairFormat
		switch {
		case n.held, n.obsolete, n.postponed:
		case createsDurable && diskLow:
			n.refusal = ErrDiskLow
		case !room.register(name):
			n.refusal = errFull
		}
		names = append(names, n)
	}
	return names
}

// completeLocked adds the connections' side to a name.
func (s *session) completeLocked(b *batch, n *nameState) {
	// A client that waits for its response is alive, and its OK must stand for an Unregister.
	n.inherited = n.inherited && n.from != nil && n.from != s.newestLocked() && n.from.awaited != b
	n.transient = n.transient && !n.inherited
	if n.postponed {
		s.doubtLocked(time.Now())
		return
	}
	n.repair = s.m.cfg.RepairChannels && n.Channel == "" && s.newestLocked().mayRepairLocked(n.Topic)
	n.declared = !n.obsolete && s.declaresLocked(n.Name)
	n.topicGone = n.transient && !s.declaresLocked(registry.Name{Topic: n.Topic})
	n.transient = n.transient && !n.declared && n.refusal == nil && (!n.topicGone || registry.IsEphemeral(n.Topic)) &&
		(n.exists || n.charged || s.m.quota.mayCreate(s.newestLocked().address, n.Name))
	if !n.declared || n.exists {
		return
	}
	mayCreate := func(c *Connection) bool { return c.declared.has(n.Name) && s.m.quota.mayCreate(c.address, n.Name) }
	if n.deleted {
		n.refusal = registry.ErrDeleted
	}
	if n.refusal == nil && !n.charged {
		if n.charged = slices.ContainsFunc(s.connections, mayCreate); !n.charged {
			n.refusal = errFull
		}
	}
	b.changes[n.Name] = n.change
}

// addNames adds the commands for names, in which each topic comes before its channels. It returns false if the state's
// lag may have hidden a difference.
func (p *plan) addNames(names []nameState, sweep bool) (certain bool) {
	certain = !sweep
	released := "" // This topic is released with all its channels.
	needsRegister := func(n nameState) bool {
		return n.declared && n.refusal == nil && (!n.held || n.Topic == released)
	}
	for i, n := range names {
		if n.transient && (n.Topic != released || registry.IsEphemeral(n.Topic)) {
			// The registry must learn that the channel was deleted on the nsqd. Otherwise a repair would create it
			// again, and an ephemeral topic would be kept for its sake.
			p.commands = append(p.commands, p.register(n), p.unregister(n.Name))
			if p.registers = append(p.registers, n.Name); n.topicGone {
				p.commands = append(p.commands, p.unregister(registry.Name{Topic: n.Topic}))
			}
		} else if removal := p.removal(n, sweep); removal != nil && n.Topic != released {
			if p.commands = append(p.commands, removal); n.Channel == "" {
				released = n.Topic
			}
		} else if n.replay || n.unregistered && !n.declared && n.Topic != released {
			certain = false
		}
		switch next := names[min(i+1, len(names)-1)]; {
		case !n.declared:
			continue
		case n.Channel == "" && next.Channel != "" && next.Topic == n.Topic && needsRegister(next):
			// The channel's command registers the topic too.
		case needsRegister(n):
			p.commands = append(p.commands, p.register(n))
		default:
			certain = false
		}
		if n.refusal == nil {
			p.registers = append(p.registers, n.Name)
		}
	}
	return certain
}

// removal returns the command that makes this peer give up a name, or nil.
func (p *plan) removal(n nameState, sweep bool) registry.Command {
	switch {
	// In the new session, an Unregister would be confirmed as a deletion.
	case n.inherited && n.held && !n.declared:
		return registry.Release(p.unregister(n.Name))
	// A topic is unregistered even if it is declared again, because that ends its tombstone.
	case n.unregistered && n.held && (!n.declared || n.Channel == ""):
		return p.unregister(n.Name)
	// As in nsqlookupd, any UNREGISTER removes an ephemeral name that no nsqd has.
	case n.unregistered && n.exists && !n.declared && !isDurable(n.Name):
		return p.unregister(n.Name)
	case sweep && n.held && !n.declared:
		return registry.Release(p.unregister(n.Name))
	}
	return nil
}

func (p *plan) register(n nameState) registry.Command {
	var command registry.Command = registry.Register(p.unregister(n.Name))
	if n.repair {
		command = registry.RegisterAndRepair{Session: p.id, Producer: p.producer, Topic: n.Topic}
	}
	return registry.UnlessDeleted{Command: command, After: n.after}
}

func (p *plan) unregister(name registry.Name) registry.Unregister {
	return registry.Unregister{Session: p.id, Producer: p.producer, Topic: name.Topic, Channel: name.Channel}
}

// isDurable reports whether a topic or channel stays in the registry when no nsqd has it.
func isDurable(name registry.Name) bool {
	return !registry.IsEphemeral(cmp.Or(name.Channel, name.Topic))
}
