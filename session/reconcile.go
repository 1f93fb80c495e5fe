package session

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// sweepAfter is how long after its last IDENTIFY or REGISTER nsqd has surely
// declared everything: it declares all its names in a row when it connects.
const sweepAfter = 5 * time.Second

// barrierTimeout is how long a session waits for a read barrier before it checks whether nsqd is still connected.
const barrierTimeout = 10 * time.Second

// session is the presence of an nsqd on this peer, over all its connections.
// Manager.mu guards the fields below m and producer.
type session struct {
	m        *Manager
	producer registry.ProducerID

	connections  []*Connection // the newest last
	id           registry.SessionID
	reopen       bool          // the session must be opened under a new id
	openedAt     uint64        // the log index at which id was opened, 0 if it is not open yet
	reannounce   bool          // the registry must note the nsqd's own info again
	silent       bool          // nsqd sent nothing for longer than Config.InactiveTimeout
	suspended    bool          // the registry says so of id
	lastDeclared time.Duration // when the last IDENTIFY or REGISTER came
	swept        bool          // names that nsqd did not declare are removed, or will be

	working bool                   // a goroutine runs reconcileAll
	now     *changeSet             // that it works on, nil if none
	next    *changeSet             // that it does after that, nil if none
	waiting map[registry.Name]bool // declared names that there was no room for

	predicted prediction

	// shortcutUntil is when the latest barrier becomes too old for the shortcut. It is 0 if the session
	// has proposed anything but Register since, because the local state may not show that yet.
	shortcutUntil time.Duration
	unverified    []registry.Name // These names have taken the shortcut and await the trailing barrier.

	shares   *cluster.SharedAddress // two nsqds announce the address, nil if not
	sharedAt time.Duration          // when that was last seen

	row producerRow // Only the goroutine that runs Manager.watch uses it, without the mutex.
}

// changeSet is a group of changes that are compared with the registry together.
type changeSet struct {
	names        map[registry.Name]bool // whose declaration has changed
	withdrawn    map[registry.Name]bool // of these, by an UNREGISTER
	sweep        bool                   // compare what the registry holds, too
	needsBarrier bool                   // compare only after a read barrier
	since        time.Duration
	done         chan struct{}

	created map[registry.Name]bool // new names that were counted for who declared them

	// Read after done is closed: names that there was no room for, and why.
	refused map[registry.Name]error
}

// changeLocked has reconcile compare the names, and the state of the session itself.
func (s *session) changeLocked(names ...registry.Name) *changeSet {
	if s.next == nil {
		s.next = &changeSet{
			names: map[registry.Name]bool{}, withdrawn: map[registry.Name]bool{}, created: map[registry.Name]bool{}, since: s.m.now(), done: make(chan struct{}),
		}
	}
	s.m.changed -= len(s.next.names)
	for _, name := range names {
		s.next.names[name] = true
	}
	s.m.changed += len(s.next.names)
	if !s.working {
		s.working = s.m.startLocked(s.reconcileAll)
	}
	return s.next
}

// tooManyLocked reports whether more changes wait than nsqds can have a reason for.
func (s *session) tooManyLocked() bool {
	limits := s.m.cfg.Limits
	return s.next != nil && len(s.next.names) > 2*limits.Registrations || s.m.changed > 2*limits.InAll
}

// pendingLocked returns how many changes are not committed, and for how long the
// oldest has waited.
func (s *session) pendingLocked() (names int, waited time.Duration) {
	for _, r := range []*changeSet{s.next, s.now} {
		if r != nil && len(r.names) > 0 {
			names, waited = names+len(r.names), s.m.now()-r.since
		}
	}
	return names + len(s.waiting) + len(s.unverified), waited
}

// heardLocked returns when the last command came on any connection.
func (s *session) heardLocked() (heard time.Duration) {
	for _, c := range s.connections {
		heard = max(heard, c.heard)
	}
	return heard
}

func (s *session) declaresLocked(name registry.Name) bool {
	return slices.ContainsFunc(s.connections, func(c *Connection) bool { return c.declared.has(name) })
}

// reconcileAll runs as long as there are changes. Only it proposes for the session.
func (s *session) reconcileAll() {
	m := s.m
	for {
		m.mu.Lock()
		if s.now != nil {
			m.changed -= len(s.now.names)
		}
		s.queueBulkLocked()
		r := s.next
		s.now, s.next, s.working = r, nil, r != nil
		if r == nil && len(s.connections) == 0 {
			delete(m.sessions, s.producer)
		}
		m.mu.Unlock()
		if r == nil {
			return
		}
		for err := s.reconcile(m.ctx, r); err != nil; err = s.reconcile(m.ctx, r) {
			select {
			case <-m.ctx.Done():
				return
			case <-time.After(time.Second):
				m.log.Error("cannot update the registry for an nsqd, trying again", "producer", logring.Clip(s.producer), "err", err)
			}
		}
		close(r.done)
	}
}

// reconcile compares what nsqd declared with what this peer holds for it in the
// registry, and proposes the difference.
//
// This peer's state may lag behind the log. A difference is proposed all the same,
// since a command that changes nothing does no harm. Only where there seems to be
// no difference does reconcile wait for a state that covers everything answered before.
func (s *session) reconcile(ctx context.Context, r *changeSet) error {
	m := s.m
	names := maps.Clone(r.names)
	lags, mayLag, reopened := true, !r.needsBarrier, false
	for {
		// What is proposed without a leader would be outdated when there is one.
		if lags && !mayLag || !m.cfg.Cluster.HasLeader() {
			if needed, err := s.barrier(ctx); err != nil || !needed {
				return err
			}
			lags = false
		}
		commands, connected := s.presence()
		if !connected && len(commands) > 0 {
			commands = append(s.withdrawals(commands[0].(registry.CloseSession).Session), commands...)
		}
		compares := len(commands) == 0
		if compares {
			if !connected || len(names) == 0 && !r.sweep {
				return nil
			}
			var certain bool
			var err error
			if commands, certain, err = s.compare(r, names); err != nil {
				return err
			}
			if lags && !certain {
				mayLag = false
				continue
			}
			if r.sweep && len(commands) > 0 {
				m.log.Info("updating the topics and channels of an nsqd", "producer", logring.Clip(s.producer), "names", len(commands))
			}
		}
		open, index := true, uint64(0)
		for part := range slices.Chunk(commands, cluster.MaxProposalCommands) {
			var results []registry.Result
			var err error
			if results, index, err = m.cfg.Cluster.Propose(ctx, part...); err != nil {
				return err
			}
			if connected && slices.Contains(results, registry.ResultSessionNotOpen) { // the leader has closed it, and the commands had no effect
				m.mu.Lock()
				s.reopen, open = true, false
				m.mu.Unlock()
				break
			}
		}
		if compares && open {
			return nil
		}
		if _, opens := commands[0].(registry.OpenSession); opens {
			m.mu.Lock()
			if open {
				s.openedAt = index
			}
			declares := slices.ContainsFunc(s.connections, func(c *Connection) bool { return c.declared.names > 0 })
			m.mu.Unlock()
			// The leader may have closed the session before. Then the registry has
			// nothing of it but what OpenSession took over from other peers. The REGISTERs
			// that follow need no log entry once this peer's state shows that.
			lags, mayLag = true, false
			if !reopened && declares {
				m.reopening <- struct{}{}
				defer func() { <-m.reopening }()
				reopened = true
			}
			if err := s.predictFromPeers(); err != nil {
				return err
			}
			s.addDeclared(names)
		}
	}
}

// barrier waits until this peer's state covers everything answered before. That is not
// needed any more once nsqd has gone and the log has nothing of the session.
func (s *session) barrier(ctx context.Context) (needed bool, err error) {
	for {
		s.m.mu.Lock()
		needed = len(s.connections) > 0 || s.id.Seq > 0
		s.m.mu.Unlock()
		if !needed {
			return false, nil
		}
		attempt, cancel := context.WithTimeout(ctx, barrierTimeout)
		began := s.m.now()
		_, err = s.m.cfg.Cluster.ReadBarrier(attempt)
		cancel()
		if err == nil {
			s.m.mu.Lock()
			s.shortcutUntil = began + shortcutWindow
			s.m.mu.Unlock()
		}
		if err == nil || ctx.Err() != nil {
			return true, err
		}
	}
}

// presence returns the commands that open, close, suspend or resume the session, if
// that is due, and whether nsqd is connected.
func (s *session) presence() (commands []registry.Command, connected bool) {
	m := s.m
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(s.connections) == 0 {
		if id := s.id; id.Seq > 0 {
			s.id = registry.SessionID{}
			commands = append(commands, registry.CloseSession{Session: id, Producer: s.producer})
		}
		return commands, false
	}
	if s.reopen {
		// The leader may still be closing the earlier id, so no id is used twice.
		m.seq++
		s.id = registry.SessionID{Node: m.cfg.Node, Epoch: m.cfg.Epoch, Seq: m.seq}
		s.reopen, s.openedAt = false, 0
		s.suspended, s.swept = false, false // the new session may take over what nsqd has withdrawn
		commands = append(commands, registry.OpenSession{Session: s.id, Producer: s.connections[len(s.connections)-1].info})
	}
	switch {
	case s.reannounce && !s.silent && !s.suspended && len(commands) == 0:
		// If the leader has closed the session, the first command shows it, and all is declared again.
		commands = append(commands, registry.ResumeSession{Session: s.id, Producer: s.producer},
			registry.OpenSession{Session: s.id, Producer: s.connections[len(s.connections)-1].info})
	case s.silent && !s.suspended:
		commands = append(commands, registry.SuspendSession{Session: s.id, Producer: s.producer})
	case !s.silent && s.suspended:
		commands = append(commands, registry.ResumeSession{Session: s.id, Producer: s.producer})
	}
	s.suspended, s.reannounce = s.silent, false
	if len(commands) > 0 {
		s.shortcutUntil = 0
	}
	return commands, true
}

// withdrawals returns an UNREGISTER for each topic of an nsqd that has left, if there are so many that one
// CloseSession would keep lookups waiting.
func (s *session) withdrawals(id registry.SessionID) (commands []registry.Command) {
	_ = s.m.cfg.Cluster.View(func(v *store.View) error { // fails only while this peer stops
		held := v.Held(s.m.cfg.Node, s.producer)
		if len(held) <= registry.MaxAdopted {
			return nil
		}
		for _, name := range held {
			if name.Channel == "" {
				commands = append(commands, registry.Unregister{Session: id, Producer: s.producer, Topic: name.Topic})
			}
		}
		return nil
	})
	return commands
}

// addDeclared adds all names that nsqd has declared.
func (s *session) addDeclared(names map[registry.Name]bool) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	for _, c := range slices.Clone(s.connections) {
		for topic, channels := range c.declared.topics {
			names[registry.Name{Topic: topic}] = true
			for _, channel := range channels {
				names[registry.Name{Topic: topic, Channel: channel}] = true
			}
		}
		s.m.mu.Unlock() // for a moment, since every PING needs the lock
		s.m.mu.Lock()
	}
}

// compare returns the difference for names, and for what the registry holds if r is a sweep.
func (s *session) compare(r *changeSet, names map[registry.Name]bool) (commands []registry.Command, certain bool, err error) {
	m, low := s.m, s.m.cfg.Cluster.DiskLow()
	var all []standing
	err = m.cfg.Cluster.View(func(v *store.View) error {
		held := map[registry.Name]bool{}
		for name := range names {
			held[name] = v.Holds(m.cfg.Node, s.producer, name.Topic, name.Channel)
		}
		if r.sweep {
			for _, name := range v.Held(m.cfg.Node, s.producer) {
				held[name] = true
			}
		}
		sorted := slices.SortedFunc(maps.Keys(held), compareNames)
		room, topic := m.cfg.Limits.Room(v), standing{}
		for _, name := range sorted {
			n := standing{Name: name, held: held[name], exists: held[name] || v.Exists(name.Topic, name.Channel)}
			// An ephemeral name is new whenever its only nsqd connects again, and goes with it.
			lasts := !registry.IsEphemeral(name.Topic) && (!registry.IsEphemeral(name.Channel) || topic.Topic == name.Topic && topic.refusal != nil)
			switch {
			case n.held:
			case !n.exists && low && lasts:
				n.refusal = ErrDiskLow
			case !room.register(name):
				n.refusal = errFull
			}
			if name.Channel == "" {
				topic = n
			}
			all = append(all, n)
		}
		return nil
	})
	if err != nil {
		return nil, false, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, n := range all {
		n.declared, n.withdrawn = s.declaresLocked(n.Name), r.withdrawn[n.Name] || r.sweep && s.swept
		n.declared = n.declared || s.predicted.covers(n.Name, n.exists)
		if !n.exists && n.refusal == nil && n.declared && !s.mayCreateLocked(r, n.Name) {
			n.refusal = errFull
		}
		if n.withdrawn && !n.declared {
			s.shortcutUntil = 0
		}
		delete(s.waiting, n.Name)
		all[i] = n
	}
	commands, refused, certain := difference(s.id, s.producer, all)
	r.refused = map[registry.Name]error{}
	for _, n := range refused {
		s.waiting[n.Name], r.refused[n.Name] = true, n.refusal
	}
	return commands, certain, nil
}

// mayCreateLocked reports whether an address from which the name is declared may create
// it. A changeSet counts a name once, however often it compares.
func (s *session) mayCreateLocked(r *changeSet, name registry.Name) bool {
	now := time.Now()
	r.created[name] = r.created[name] || slices.ContainsFunc(s.connections, func(c *Connection) bool {
		// Ephemeral names disappear with their registration, so only those that are still declared count.
		free := registry.IsEphemeral(cmp.Or(name.Channel, name.Topic)) && s.m.from[c.address] <= s.m.cfg.Limits.NewNames
		return (c.declared.has(name) || c == s.predicted.fetchedBy) && (free || s.m.created.Try(c.address, now))
	})
	return r.created[name]
}
