package model_test

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/test/model/reference"
)

const (
	// convergenceTime is how long after the last fault lookups must list exactly what the nsqds have.
	convergenceTime = 60 * time.Second
	// withdrawalTime is how long lookups may list what an nsqd has withdrawn while one of its peers is away.
	withdrawalTime = 10 * time.Second
	// settleTime is how long a healthy peer may take until lookups show a command.
	settleTime = 4 * time.Second
	// confirmationDelay is how long nsqadmin has to delete a name on the nsqds after it has deleted it in lookupd.
	confirmationDelay = 5 * time.Second
	// suspicionTime is how long a peer may take to find out whether the client of a REGISTER is still there.
	suspicionTime = 2 * time.Second
)

// oracle judges what users can observe. It knows what the nsqds have, which commands reached which peer, and what
// operators deleted. nsqd's protocol does not say when a name was created or why it went, so a peer has to infer that.
// To tell a documented limit from a fault, the oracle repeats parts of that inference, as in looksResumed, looksEmptied
// and trackStaleChannel. The two can disagree in a rare history, and docs/dev/testing.md says what to do then.
type oracle struct {
	w         *world
	reference *reference.Registry // It follows the log, and checkState ties it to the product's state.
	repairs   *repairLog
	starts    startLog
	tally     tally

	registrations map[registry.Name][]*registration
	deletions     []deletion
	streams       []*stream // One for each connection that is open at a peer.
	healthySince  map[*node]time.Duration

	deletedOnNSQD, unregisteredAtExit map[nameOnNSQD]bool
	// unregisteredIndex has the last entry in which a peer has unregistered each name.
	unregisteredIndex map[nameOnNSQD]uint64
	// lastNSQD has the last nsqd that the registry has listed for each ephemeral topic and each of its channels.
	lastNSQD map[registry.Name]registry.ProducerID
	drops    map[registry.Name]drop // The latest excused drop of each channel.
	// mistakenForDeleted has the topics that an nsqd has lost in a way that may look like a deletion, with the reason.
	mistakenForDeleted map[string]exemption
	openedAt           map[registry.SessionID]time.Duration
	startTimes         map[holder]int64  // The latest start time that each peer has committed for an nsqd.
	startHosts         map[holder]string // The host name that came with that start time.

	creations    map[registry.Name]uint64 // The last entry in which an operator created or imported each name.
	channels     map[registry.Name]*channelHistory
	placements   map[reference.Placement]placed
	away         map[reference.Placement]absence
	entitlements map[reference.Placement]entitlement // That of the latest topic with each name on each nsqd.
	pauses       int                                 // The number of times that lookupd has paused a topic.
}

// stream is what a peer has received on a connection.
type stream struct {
	*conn
	declared map[registry.Name]*registration
	aliveAt  time.Duration // The first command since the peer has recovered from its last fault, or 0.
	evicted  bool
	undated  bool // The peer has opened its session without the start time of the process.

	// mistakenAt is when its session was last closed as that of an earlier process, and restoringAt is when the next
	// command arrived. Each is 0 until then.
	mistakenAt, restoringAt time.Duration

	// These say when its IDENTIFY and its last command arrived, and when it ended at the peer. Each is 0 until then.
	identifiedAt, lastAt, endedAt time.Duration

	pending   command // The command that waits for its response, if any.
	effective bool    // The registry has reflected the pending command at some moment since it arrived.
}

// registration is a REGISTER that has reached a peer. That of a channel counts for the topic as well.
type registration struct {
	*stream
	receivedAt time.Duration
	committed  uint64 // The last index of the log at that moment.
	// The peer knows that the REGISTER overrides the deletions up to this index. See the boundary at staysDeleted.
	applied uint64
	late    bool // nsqd had closed the connection before the peer read the REGISTER.

	responded      bool
	respondedIndex uint64        // The last index of the log when the peer responded.
	settledIndex   uint64        // The last index of the log when the REGISTER had surely taken effect, or 0.
	confirmedAt    time.Duration // The latest command on the connection that did not withdraw the name.
	renewedAt      time.Duration // The first such command since the peer could know that the registry lost the name.
	withdrawnAt    time.Duration // When an UNREGISTER arrived or the connection ended, or 0.
}

// deletion is an operator's delete in the log.
type deletion struct {
	name         registry.Name
	index        uint64
	at           time.Duration
	acknowledged bool // The delete of an unknown channel is refused.
}

func covers(deleted, name registry.Name) bool {
	return deleted == name || deleted.Channel == "" && deleted.Topic == name.Topic
}

func isEphemeral(name registry.Name) bool {
	return registry.IsEphemeral(cmp.Or(name.Channel, name.Topic))
}

func newOracle(w *world) oracle {
	r := reference.New()
	return oracle{
		w: w, reference: r, repairs: newRepairLog(r, fsm.NewestFormat), starts: newStartLog(), tally: newTally(1),
		deletedOnNSQD: map[nameOnNSQD]bool{}, unregisteredAtExit: map[nameOnNSQD]bool{},
		unregisteredIndex: map[nameOnNSQD]uint64{},
		lastNSQD:          map[registry.Name]registry.ProducerID{}, drops: map[registry.Name]drop{},
		mistakenForDeleted: map[string]exemption{}, openedAt: map[registry.SessionID]time.Duration{},
		registrations: map[registry.Name][]*registration{}, healthySince: map[*node]time.Duration{},
		creations: map[registry.Name]uint64{}, channels: map[registry.Name]*channelHistory{},
		placements: map[reference.Placement]placed{}, entitlements: map[reference.Placement]entitlement{},
		away: map[reference.Placement]absence{}, startTimes: map[holder]int64{}, startHosts: map[holder]string{},
	}
}

// setHealthy records whether a node reaches a leader that commits quickly.
func (o *oracle) setHealthy(n *node, healthy bool) {
	if _, was := o.healthySince[n]; healthy && !was {
		o.healthySince[n] = o.w.now()
	} else if !healthy {
		delete(o.healthySince, n)
	}
}

func (o *oracle) streamOf(c *conn) *stream {
	i := slices.IndexFunc(o.streams, func(s *stream) bool { return s.conn == c })
	if i < 0 {
		i = len(o.streams)
		o.streams = append(o.streams, &stream{conn: c, declared: map[registry.Name]*registration{}})
	}
	return o.streams[i]
}

// received records a command that a peer has read, and returns the function that takes the response.
func (o *oracle) received(c *conn, cmd command) (respond func(error)) {
	w, s := o.w, o.streamOf(c)
	var added []*registration
	switch cmd.verb {
	case identify:
		s.identifiedAt, o.starts.streams = w.now(), append(o.starts.streams, s)
	case register:
		for _, name := range slices.Compact([]registry.Name{{Topic: cmd.name.Topic}, cmd.name}) {
			r := o.newRegistration(s, name)
			s.withdraw(func(other registry.Name) bool { return other == name })
			s.declared[name], o.registrations[name], added = r, append(o.registrations[name], r), append(added, r)
		}
	case unregister:
		s.withdraw(func(name registry.Name) bool { return covers(cmd.name, name) })
	}
	for name, r := range s.declared {
		r.confirmedAt = w.now()
		if o.reference.Names[name][holderOf(c.info.ID(), c.node.id)] {
			r.renewedAt = 0
		} else if c.node.inContact || r.isKnownToBeLost(name) {
			r.renewedAt = cmp.Or(r.renewedAt, w.now())
		}
	}
	if since, healthy := o.healthySince[c.node]; healthy && s.aliveAt < since+settleTime {
		s.aliveAt = w.now()
	}
	if s.mistakenAt > 0 {
		s.restoringAt = cmp.Or(s.restoringAt, w.now())
	}
	s.lastAt = w.now()
	s.pending, s.effective = cmd, false
	o.trackPending(s)
	return func(err error) {
		for _, r := range added {
			r.responded, r.respondedIndex = true, w.index()
		}
		s.pending, s.evicted = command{}, errors.Is(err, errEvicted)
		o.checkResponse(s, cmd, err)
	}
}

// isKnownToBeLost reports whether a peer has applied the loss of a name whose connection nsqd still uses. A command
// then makes the peer restore the name, even if an outage holds up the commit.
func (r *registration) isKnownToBeLost(name registry.Name) bool {
	state := r.node.state
	wasHeld := 0 < r.settledIndex && r.settledIndex <= state.index
	isInUse := r.closedAt == 0 && !r.node.dead
	return wasHeld && isInUse && !state.Holds(r.node.id, r.info.ID(), name.Topic, name.Channel)
}

// newRegistration returns the record of a REGISTER that has just arrived. At first the peer knows only that nsqd has
// sent it after the previous command. A peer notices its own progress within a second.
func (o *oracle) newRegistration(s *stream, name registry.Name) *registration {
	w, applied, sentAfter := o.w, s.node.state.index, s.lastAt
	r := &registration{stream: s, receivedAt: w.now(), committed: w.index(), late: s.closedAt > 0 && !s.halfOpen}
	if socket := s.socket(); socket.Closed || socket.Unacknowledged {
		sentAfter = s.openedAt
	}
	r.applied = s.node.appliedAt(sentAfter - time.Second)
	w.after(suspicionTime, func() {
		hasOutlived := s.closedAt == 0 && !s.failed && r.withdrawnAt == 0 && s.changedAt < r.receivedAt
		switch {
		case !hasOutlived:
		case o.deletedBetween(name, r.applied, applied) && o.mayBeReplacedByClone(s):
			o.exempt(unreachableOriginal) // The peer takes the clone for evidence that this client has left.
		default:
			r.applied = applied
		}
	})
	return r
}

func (s *stream) withdraw(matches func(registry.Name) bool) {
	for name, r := range s.declared {
		if matches(name) {
			r.withdrawnAt = s.w.now()
			delete(s.declared, name)
		}
	}
}

// closed records the end of a connection at its peer. An eviction is the peer's own doing, and withdraws nothing.
func (o *oracle) closed(c *conn) {
	s := o.streamOf(c)
	s.endedAt = o.w.now()
	if c.process.isClone {
		o.trackClone(o.w.nsqd(c.info.ID()).process)
	}
	if !s.evicted {
		s.withdraw(func(registry.Name) bool { return true })
	}
	o.streams = slices.DeleteFunc(o.streams, func(other *stream) bool { return other == s })
}

// trackPending notes whether the registry reflects the command that a connection waits for.
func (o *oracle) trackPending(s *stream) {
	name := s.pending.name
	held := o.reference.Names[name][holderOf(s.info.ID(), s.node.id)]
	switch s.pending.verb {
	case register:
		s.effective = s.effective || held
	case unregister: // As in nsqlookupd, another connection with the same address may keep the name.
		s.effective = s.effective || !held || slices.ContainsFunc(o.registrations[name], func(r *registration) bool {
			return r.link == s.link && r.node == s.node && r.withdrawnAt == 0
		})
	}
}

// checkResponse checks that OK means committed, and that a healthy peer does not make a client time out.
func (o *oracle) checkResponse(s *stream, cmd command, err error) {
	w := o.w
	if s.node.dead || cmd.verb != register && cmd.verb != unregister {
		return
	}
	since, healthy := o.healthySince[s.node]
	mustRespond := healthy && w.now() >= since+2*settleTime
	if mustRespond {
		o.checked(ruleResponse)
	}
	if s.process.isRecognized && w.waitMode != session.WaitAlways && w.now() > s.lastAt {
		o.violated(ruleResponse, "%s has waited %v for the response to %v", s.name, w.now()-s.lastAt, cmd)
	}
	hasMetClone := s.process.clone != nil || s.process.cloneStoppedAt >= s.lastAt // A clone has run during the command.
	switch {
	case err == nil:
		o.checked(ruleOK)
		if !s.effective {
			o.violated(ruleOK, "%s got OK for %v, which is not committed", s.name, cmd)
		}
	case errors.Is(err, session.ErrAccepted) && w.waitMode != session.WaitAlways:
	case errors.Is(err, session.ErrUnavailable) && !mustRespond:
	case errors.Is(err, session.ErrUnavailable) && cmd.verb == register && o.cannotConfirm(s, cmd.name):
		o.exempt(unconfirmedClient)
	case errors.Is(err, session.ErrUnavailable) && hasMetClone && o.isHiddenFromClone(s.process):
		o.exempt(unreachableOriginal)
	default:
		o.violated(ruleResponse, "%s got %q for %v", s.name, err, cmd)
	}
}

// cannotConfirm reports whether a peer may be unable to make sure in time that the client is still there, whose
// REGISTER must override deletions. That takes a retransmission timeout for each of them.
func (o *oracle) cannotConfirm(s *stream, name registry.Name) bool {
	var needed time.Duration
	for _, d := range o.deletions {
		if d.index > s.declared[name].applied && covers(d.name, name) {
			needed += s.socket().RTO
		}
	}
	if needed == 0 {
		return false
	}
	isRecovering := s.changedAt > s.openedAt && s.lastAt < s.changedAt+settleTime
	return needed > nsqdTimeout/2 || s.closedAt > 0 || !s.up() || isRecovering
}

// committed judges a new log entry.
func (o *oracle) committed(e *entry, proposedAt time.Duration) {
	w, b := o.w, e.batch
	fresh := b.Origin == "" || o.reference.Fresh(b.Origin, b.Epoch, b.Number)
	if fresh != (!e.result.Stale && e.result.Index == e.Index) {
		o.violated(ruleReference, "entry %d has the result %+v, but fresh is %t", e.Index, e.result, fresh)
	}
	if !fresh || w.failure != nil {
		return
	}
	for i, c := range b.Commands {
		// No lookup sees a name that the same entry registers and unregisters.
		if r, ok := unguarded(c).(registry.Register); !ok ||
			!slices.Contains(b.Commands[i:], registry.Command(registry.Unregister(r))) {
			o.checkListing(c, proposedAt, e.result.Results[i])
		}
		o.trackEphemeralTopics(c)
		o.checkDefaultRepair(e, c, e.result.Results[i], proposedAt)
		o.repairs.apply(e.Index, c, e.result.Results[i])
		err := o.reference.Apply(e.Index, e.Term, c)
		if got := e.result.Results[i].Err(); !errors.Is(got, err) {
			o.violated(ruleReference, "%s in entry %d has the result %v, want %v", describe(c), e.Index, got, err)
		}
		o.trackDrain(c, e.result.Results[i])
		o.trackRepair(c, proposedAt)
		if err == nil {
			o.trackChannels(c, e.result.Results[i])
		}
		switch c := c.(type) {
		case registry.OpenSession:
			o.trackVerification(c)
		case registry.DeleteTopic, registry.DeleteChannel, registry.DeletePendingChannel:
			name, _ := registry.Target(c)
			o.deletions = append(o.deletions, deletion{name, e.Index, w.now(), err == nil})
		}
		o.trackDrops()
		o.trackStartTimes(c, e.result.Results[i])
		for _, s := range o.streams {
			o.trackPending(s)
		}
	}
	o.repairs.endEntry()
	o.checkRepairRows()
	o.checkDeletes()
	o.checkRegistered()
	o.checkRepaired()
}

// checkDeletes checks that no name exists whose delete is still in force.
func (o *oracle) checkDeletes() {
	if len(o.deletions) == 0 {
		return
	}
	index := o.w.index()
	if _, stays := o.staysDeleted(o.deletions[len(o.deletions)-1].name, index); stays {
		o.checked(ruleDeletes)
	}
	for name := range o.reference.Names {
		if d, stays := o.staysDeleted(name, index); stays {
			o.violated(ruleDeletes, "%v is back after the delete in entry %d, without a new REGISTER", name, d.index)
		}
	}
}

// trackVerification is called after an OpenSession. A session without a start time may still hold the names of an
// earlier process, so the first peer to verify the new one may close it. It is restored after the next command.
func (o *oracle) trackVerification(c registry.OpenSession) {
	for _, s := range o.streams {
		h := holderOf(s.info.ID(), s.node.id)
		_, open := o.reference.Sessions[h]
		heldEarlierProcess := 0 < o.startTimes[h] && o.startTimes[h] < c.StartTime
		switch {
		case s.info.ID() != c.Producer.ID():
		case s.node.id == c.Session.Node:
			s.undated = c.StartTime == 0
		case s.undated && s.closedAt == 0 && heldEarlierProcess && !open:
			o.closedByMistake(s)
		}
	}
}

// closedByMistake is called when the session of a connection was closed as that of an earlier process. A peer that is
// still verifying a new connection needs no exemption if that succeeds, because it then restores the session at once.
func (o *oracle) closedByMistake(s *stream) {
	at := o.w.now()
	excuse := func() {
		o.relax(undatedSession)
		if s.mistakenAt, s.restoringAt = at, 0; s.lastAt > at {
			s.restoringAt = s.lastAt
		}
	}
	if at > s.identifiedAt+noticeTime {
		excuse()
		return
	}
	o.w.after(noticeTime, func() {
		if s.undated && s.closedAt == 0 {
			excuse()
		}
	})
}

// awaitsRestore reports whether a session was closed by mistake, and its peer has not had time to restore it.
func (s *stream) awaitsRestore() bool {
	isDue := s.restoringAt > 0 && s.restoringAt+settleTime <= s.w.now()
	return s.mistakenAt > 0 && !isDue
}

// staysDeleted reports whether an acknowledged delete up to an index is still in force for a name. It is until an nsqd
// registers the name again or an operator creates it, or if the REGISTER was still waiting for its response. A REGISTER
// that arrives after nsqd has closed the connection undoes no delete since then.
//
// The boundary is where a peer cannot know whether a REGISTER or a delete came first, and so cannot both keep the
// delete and serve the name:
//   - The REGISTER had not taken effect yet when the delete did. An ephemeral name is always in doubt, because it also
//     disappears when the leader closes a session.
//   - The connection has not outlived the REGISTER by suspicionTime, so nsqd may have sent it at any time after the
//     previous command.
//
// The delete must then stay, unless nsqd shows that it still has the name: by another command, confirmationDelay or
// more after the delete, without having withdrawn the name. Until then, /channels and lookups may omit the name.
func (o *oracle) staysDeleted(name registry.Name, index uint64) (deletion, bool) {
	for _, d := range slices.Backward(o.deletions) {
		if d.index > index || !d.acknowledged || !covers(d.name, name) {
			continue
		}
		if o.creations[name] >= d.index {
			return d, false
		}
		for registered, registrations := range o.registrations {
			revives := func(r *registration) bool {
				if r.late && r.closedAt < d.at {
					return false
				}
				inDoubt := r.settledIndex == 0 || r.settledIndex >= d.index || isEphemeral(name)
				return !r.responded || r.respondedIndex >= d.index || inDoubt && r.confirmedAt >= d.at+confirmationDelay
			}
			if covers(name, registered) && slices.ContainsFunc(registrations, revives) { // A channel revives its topic.
				return d, false
			}
		}
		return d, true
	}
	return deletion{}, false
}

// deletedBetween reports whether an operator deleted a name in an entry after one index and up to another.
func (o *oracle) deletedBetween(name registry.Name, after, upTo uint64) bool {
	return slices.ContainsFunc(o.deletions, func(d deletion) bool {
		return after < d.index && d.index <= upTo && covers(d.name, name)
	})
}

// checkChannels checks the durable channels in a response to /channels, which nsqd will create. It must have every one
// that an nsqlookupd in the node's place would have, and none whose deletion the peer has applied, even before a
// restart.
func (o *oracle) checkChannels(n *node, topic string, channels []string) {
	w := o.w
	for name, registrations := range o.registrations {
		if name.Topic != topic || name.Channel == "" || registry.IsEphemeral(name.Channel) {
			continue
		}
		o.checked(ruleChannels)
		if slices.Contains(channels, name.Channel) {
			if d, stays := o.staysDeleted(name, n.logged); stays {
				o.violated(ruleChannels, "%s names %v, though it has applied the delete in entry %d",
					n.id, name, d.index)
			}
			continue
		}
		for _, r := range registrations {
			isDeleted := o.deletedBetween(name, r.committed, w.index()) ||
				o.deletedBetween(name, r.applied, n.state.index)
			switch d := o.drops[name]; {
			case r.node != n || !r.responded || isDeleted:
			case r.applied < d.index:
				o.exempt(d.exemption)
			default:
				o.violated(ruleChannels, "%s omits %v, which %s registered at %v", n.id, name, r.name, r.receivedAt)
			}
		}
	}
}

// checkListing checks, before a command is applied to the reference, that a peer does not guess. It may begin to list
// an nsqd for a name that the nsqd lacks only if an nsqlookupd in its place would have listed it at the time of the
// proposal. Even then it must not restore the name from a connection that the nsqd gave up while the peer was away, if
// other peers have the nsqd and know better.
func (o *oracle) checkListing(c registry.Command, proposedAt time.Duration, result registry.Result) {
	m, ok := unguarded(c).(registry.Register)
	if r, repairs := unguarded(c).(registry.RegisterAndRepair); repairs {
		m, ok = registry.Register{Session: r.Session, Producer: r.Producer, Topic: r.Topic}, true
	}
	name := registry.Name{Topic: m.Topic, Channel: m.Channel}
	if !ok || result != registry.ResultChanged || o.reference.Offers(m.Producer, name) {
		return
	}
	o.checked(ruleListing)
	if p := o.w.nsqd(m.Producer).process; p != nil && p.names[name] != nil {
		return
	}
	abandoned := func(r *registration) bool {
		back := r.node.contactAt
		renewed := r.renewedAt > 0 && r.renewedAt < back // The latest outage has merely delayed the proposal.
		if o.wasRepeatedInOutage(r, name) {
			return false
		}
		return r.settledIndex > 0 && !renewed && r.closedAt > 0 && r.closedAt < back && back < proposedAt &&
			slices.ContainsFunc(o.streams, func(s *stream) bool {
				return s.node != r.node && s.info.ID() == m.Producer && o.works(s) && s.aliveAt+settleTime < back
			})
	}
	if !slices.ContainsFunc(o.registrations[name], func(r *registration) bool {
		return r.node.id == m.Session.Node && r.info.ID() == m.Producer && r.declaredSince(proposedAt) && !abandoned(r)
	}) {
		o.violated(ruleListing, "%s lists %s for %v, which that nsqd does not have", m.Session.Node, m.Producer, name)
	}
}

// wasRepeatedInOutage reports whether a later connection has repeated a REGISTER, which the peer could not commit
// before its latest outage ended. The peer then commits that REGISTER, and restores nothing.
func (o *oracle) wasRepeatedInOutage(r *registration, name registry.Name) bool {
	return slices.ContainsFunc(o.registrations[name], func(later *registration) bool {
		isRepetition := later.node == r.node && later.info.ID() == r.info.ID() && later.openedAt > r.openedAt
		return isRepetition && later.settledIndex == 0 && later.receivedAt < r.node.contactAt
	})
}

// declaredSince reports whether an nsqlookupd would have had the registration at some time from t on.
func (r *registration) declaredSince(t time.Duration) bool {
	return r.withdrawnAt == 0 || r.withdrawnAt >= t
}

// works reports whether a connection is open at both ends, and has been used since its peer has recovered.
func (o *oracle) works(s *stream) bool {
	since, healthy := o.healthySince[s.node]
	return healthy && s.closedAt == 0 && !s.failed && s.aliveAt >= since+settleTime
}

// checkWithdrawn checks that a peer that is down or cut off does not keep an nsqd listed for names that it has
// withdrawn, or that only an earlier process had, while the nsqd has a working connection to another peer.
func (o *oracle) checkWithdrawn() {
	w := o.w
	since := w.now() - withdrawalTime
	for _, s := range o.streams {
		id := s.info.ID()
		p := w.nsqd(id).process
		if !o.works(s) || max(s.aliveAt, w.changedAt, p.changedAt) > since {
			continue
		}
		for name, registrations := range o.registrations {
			declared := func(r *registration) bool { return r.info.ID() == id && r.declaredSince(since) }
			once := func(r *registration) bool { return r.info.ID() == id }
			if p.names[name] != nil || slices.ContainsFunc(registrations, declared) {
				continue
			}
			if slices.ContainsFunc(registrations, once) {
				o.checked(ruleWithdrawn)
			}
			if o.reference.Offers(id, name) {
				o.violated(ruleWithdrawn, "lookups still list %s for %v, which that nsqd does not have", id, name)
			}
		}
	}
}

// checkRegistered checks that the registry has what nsqds have registered with healthy peers on working connections,
// whatever happens to other peers and connections.
func (o *oracle) checkRegistered() {
	w := o.w
	for _, s := range o.streams {
		if !o.works(s) {
			continue
		}
		id := s.info.ID()
		for name, r := range s.declared {
			if w.now() < max(r.receivedAt, s.aliveAt)+settleTime {
				continue
			}
			o.checked(ruleRegistered)
			switch {
			case o.reference.Names[name][holderOf(id, s.node.id)]:
				r.settledIndex = cmp.Or(r.settledIndex, w.index())
			case o.reference.Offers(id, name) || o.deletedBetween(name, r.applied, w.index()):
			case s.awaitsRestore():
				o.exempt(undatedSession)
			case o.mayBeReplacedByClone(s), o.wasDroppedBehindClone(r, name), o.awaitsSecondPing(s, name):
				o.exempt(unreachableOriginal)
			case o.isRestoreDeferred(r, name):
				o.exempt(deferredRestore)
			default:
				o.violated(ruleRegistered, "the registry lacks %v, which %s registered at %v",
					name, s.name, r.receivedAt)
			}
		}
	}
}

// isRestoreDeferred reports whether a peer that has reopened a session may still wait for nsqd to show that it keeps an
// ephemeral name. The peer no longer knows when the REGISTER arrived, so any delete since the start of the connection
// may have followed it.
func (o *oracle) isRestoreDeferred(r *registration, name registry.Name) bool {
	reopenedAt := o.openedAt[o.reference.Sessions[holderOf(r.info.ID(), r.node.id)].ID]
	wasDeleted := o.deletedBetween(name, r.node.appliedAt(r.openedAt-noticeTime), o.w.index())
	if !isEphemeral(name) || !wasDeleted || reopenedAt <= r.receivedAt {
		return false
	}
	restoredAt := max(reopenedAt, r.renewedAt)
	return o.w.now() < restoredAt+confirmationDelay+pingInterval+settleTime
}

// checkConverged checks that lookups list exactly the running nsqds and what they have. As with nsqlookupd, a name
// that an operator deleted in lookupd alone may be missing until nsqd registers it again.
func (o *oracle) checkConverged() {
	w, nodes := o.w, o.reference.Nodes()
	for _, n := range w.allNSQDs() {
		id, p := n.id(), n.process
		i := slices.IndexFunc(nodes, func(node registry.Node) bool { return node.ID() == id })
		if (i >= 0) != (p != nil) || p != nil && nodes[i].Hostname != p.info.Hostname {
			o.violated(ruleConverged, "/nodes is %v, and %s is running: %t", nodes, id, p != nil)
		}
		for name, registrations := range o.registrations {
			o.checked(ruleConverged)
			listed, has := o.reference.Offers(id, name), p != nil && p.names[name] != nil
			inForce := func(r *registration) bool {
				return r.info.ID() == id && !r.failed && !o.deletedBetween(name, r.committed, w.index())
			}
			registered := !o.deletedBetween(name, 0, w.index()) || slices.ContainsFunc(registrations, inForce)
			if listed && has && name.Channel == "" {
				listed = o.w.lists(id, name.Topic) || o.reference.Drains[id].Finished
			}
			isOutdated, isMissing := listed && !has, has && registered && !listed
			switch {
			case isMissing && o.staysDroppedBehindClone(p, name):
				o.exempt(unreachableOriginal)
			case isOutdated || isMissing:
				o.violated(ruleConverged, "%s has %v: %t, but lookups list it: %t", id, name, has, listed)
			}
		}
	}
	for h := range o.reference.Sessions {
		if !slices.ContainsFunc(o.streams, func(s *stream) bool { return h == holderOf(s.info.ID(), s.node.id) }) {
			o.violated(ruleConverged, "%s has a session at %s, but no connection", h.Producer, h.Node)
		}
	}
	for name, holders := range o.reference.Names {
		// Durable channels keep their topic and, as in nsqlookupd, deleting a channel never deletes the topic.
		ofChannel := func(d deletion) bool { return d.acknowledged && d.name.Topic == name.Topic && d.name != name }
		keptByChannels := name.Channel == "" &&
			(len(o.reference.Lookup(name.Topic).Channels) > 0 || slices.ContainsFunc(o.deletions, ofChannel))
		if isEphemeral(name) && len(holders) == 0 && !keptByChannels {
			o.violated(ruleConverged, "no nsqd has the ephemeral name %v, but it exists", name)
		}
	}
}

// checkState checks that the product's state is consistent and agrees with the reference.
func (o *oracle) checkState() {
	o.checked(ruleReference)
	if err := checkAgainstReference(o.w.head.View, o.reference, o.repairs); err != nil {
		o.violated(ruleReference, "%v", err)
	}
}
