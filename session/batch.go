package session

import (
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/lookupd/lookupd/registry"
)

// priority says how soon a batch is proposed.
type priority int

const (
	unscheduled       priority = iota
	lazily                     // The batch has only ephemeral channels, or the rest of a large initial registration.
	afterVerification          // The session is new, and OpenSession should have the nsqd's start time.
	paced                      // No client waits for the batch.
	immediately
)

const (
	lazyDelay         = time.Second
	verificationDelay = 20 * time.Millisecond
	// minDelay lets a topic's channels join its batch.
	minDelay = 2 * time.Millisecond
	// After batchBurst batches in quick succession, a session proposes one per batchInterval.
	batchBurst    = 4
	batchInterval = 100 * time.Millisecond
	// maxPromptNames is how many names of an initial registration are not committed lazily. Until nsqd has sent the
	// rest it creates topics without their channels, so responding to it matters more than listing it.
	maxPromptNames = 100
)

// batch is a group of changes that are compared with the registry and proposed together.
type batch struct {
	changes      map[registry.Name]change
	sweep        bool // sweep also releases the names that this peer holds but no connection declares.
	priority     priority
	created, due time.Time
	reservation  *rate.Reservation // reservation is from session.pace, or nil if the batch was never paced.
	// awaitedUntil is nil until a lookup waits for the batch, which is then due at once.
	awaitedUntil atomic.Pointer[time.Time]
	done         chan struct{}

	// These fields may be read once done is closed.
	refused map[registry.Name]error
	index   uint64 // index is the log index up to which the batch's outcome is known.
}

func (b *batch) isDone() bool {
	select {
	case <-b.done:
		return true
	default:
		return false
	}
}

func (b *batch) isApplied(applied uint64) bool { return b.isDone() && b.index <= applied }

// change describes what has happened to a name. Whether it is declared is looked up when the batch is proposed.
type change struct {
	kind      changeKind
	after     uint64      // after was applied when the REGISTER arrived. A later deletion takes precedence.
	from      *Connection // from has unregistered the name.
	spentUpTo uint64      // The topic was created again, which ends a tombstone that was set up to this log index.
	charged   bool        // The name has been counted against the rate limit for new names.
}

// changeKind says why a name is in a batch.
type changeKind int

const (
	registered   changeKind = iota // A REGISTER has arrived. A name that only a sweep reads has this kind too.
	unregistered                   // An UNREGISTER has arrived, and possibly a REGISTER after it.
	transient                      // The UNREGISTER of a durable channel has arrived while its REGISTER was queued.

	// The remaining kinds are replays: no command has arrived, but the registry may have lost a declared name.
	restored            // The connection has shown a sign of life since it was doubted.
	restoredUnconfirmed // It has not, so the replay holds only while no other peer has the nsqd.
	relisted            // An operator has undone the deletions up to change.after, so the replay may create the name.
)

func (k changeKind) isUnregister() bool { return k == unregistered || k == transient }
func (k changeKind) isReplay() bool     { return k >= restored }

// withoutUnregister returns the change that remains to be retried once its UNREGISTER has been dealt with.
func (ch change) withoutUnregister() change {
	if ch.kind.isUnregister() {
		ch.kind = registered
	}
	return ch
}

// change returns the change of a name. b may be nil.
func (b *batch) change(name registry.Name) (ch change, found bool) {
	if b != nil {
		ch, found = b.changes[name]
	}
	return ch, found
}

// priorityLocked returns the priority of the client's change of a name.
func (c *Connection) priorityLocked(name registry.Name) priority {
	switch {
	case !c.isAccepted():
		return immediately
	case registry.IsEphemeral(name.Channel), c.phase == registering && c.declared.names > maxPromptNames:
		return lazily
	}
	return paced
}

// scheduleLocked returns the next batch, and makes sure that it is proposed with at least priority p.
func (s *session) scheduleLocked(p priority) *batch {
	now := time.Now()
	if s.next == nil {
		s.next = &batch{
			changes: map[registry.Name]change{}, refused: map[registry.Name]error{}, done: make(chan struct{}),
			created: now, due: now.Add(lazyDelay),
		}
		if s.inFlight == nil {
			s.m.startLocked(s.run)
		}
	}
	b := s.next
	if p > b.priority || p == immediately {
		var delay time.Duration
		b.priority = p
		switch p {
		case lazily:
			delay = lazyDelay
		case afterVerification:
			delay = verificationDelay
		case paced:
			b.reservation = s.pace.ReserveN(now, 1)
			delay = max(minDelay, b.reservation.DelayFrom(now))
		}
		if due := now.Add(delay); due.Before(b.due) {
			b.due = due
		}
		s.notify()
	}
	return b
}

// notify wakes the session's goroutine.
func (s *session) notify() { signal(s.wake) }

// signal fills a channel with a buffer of one, unless it is full already.
func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// queueLocked adds a change to the next batch, which must have been scheduled.
func (s *session) queueLocked(name registry.Name, ch change) {
	s.dequeueLocked(name)
	s.next.changes[name] = ch
	s.m.queued++
}

// queueOnceLocked has a change proposed at once, unless the next batch has one for the name.
func (s *session) queueOnceLocked(name registry.Name, ch change) {
	if _, queued := s.scheduleLocked(immediately).changes[name]; !queued {
		s.queueLocked(name, ch)
	}
}

// withdrawalLocked returns the change for the UNREGISTER of a declared channel.
func (s *session) withdrawalLocked(name registry.Name) change {
	for _, b := range []*batch{s.next, s.inFlight} {
		if ch, queued := b.change(name); queued && !ch.kind.isReplay() && isDurable(name) {
			return change{kind: transient, after: ch.after, charged: ch.charged}
		}
	}
	return change{kind: unregistered}
}

// settleTransientLocked notes that the REGISTER that arrived at log index after is committed, so that an UNREGISTER in
// the next batch does not repeat it.
func (s *session) settleTransientLocked(name registry.Name, after uint64) {
	if ch, _ := s.next.change(name); ch.kind == transient && ch.after <= after {
		ch.kind = unregistered
		s.next.changes[name] = ch
	}
}

// isTransientLocked reports whether the session is about to propose a channel's REGISTER together with its UNREGISTER.
func (s *session) isTransientLocked(name registry.Name) bool {
	if s.presence == lost {
		return false
	}
	next, _ := s.next.change(name)
	inFlight, _ := s.inFlight.change(name)
	return next.kind == transient || inFlight.kind == transient
}

func (s *session) dequeueLocked(name registry.Name) {
	if _, queued := s.next.changes[name]; queued {
		delete(s.next.changes, name)
		s.m.queued--
	}
}

// isQueueFullLocked reports whether more changes are queued than nsqds can have a reason for.
func (s *session) isQueueFullLocked() bool {
	limits := s.m.cfg.Limits
	return len(s.next.changes) > 2*limits.Registrations || s.m.queued > 2*limits.InAll
}
