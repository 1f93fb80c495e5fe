package session

import (
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	// maxRetries is roughly how many refused names each check retries. The sessions share it equally.
	maxRetries = 1000
	// maxRestoring bounds memory when the leader has closed all sessions at once: no further connection is restored while
	// this many changes are queued.
	maxRestoring = 100_000
)

// presence is what the registry has of a session.
type presence int

const (
	absent    presence = iota // The session has no connection, and is closed.
	opening                   // The session has a new ID, which is not committed yet.
	active                    // The session is open.
	suspended                 // The session is open, but lookups omit the nsqd.
	lost                      // The leader has closed the session. Nothing is proposed until it is reopened.
)

// session is the presence of an nsqd on this peer, over all its connections. Manager.mu guards the fields after wake.
type session struct {
	m        *Manager
	producer registry.ProducerID
	row      producerRow   // Only Manager.check uses row, without the mutex.
	wake     chan struct{} // wake interrupts the waits of the session's goroutine.

	connections    []*Connection // The newest connection is the last.
	id, proposedID registry.SessionID
	presence       presence
	openedAt       uint64 // openedAt is the log index of the last OpenSession, or 0 if the session has been closed since.
	silent         bool   // silent is set if no command has arrived for Config.InactiveTimeout.
	needsSweep     bool   // needsSweep is set if this peer may hold names that no connection declares.
	sharing        sharing

	inFlight, next *batch // The session has a goroutine while either is set.
	pace           *rate.Limiter
	deferred       map[registry.Name]deferral
}

func newSession(m *Manager, producer registry.ProducerID) *session {
	return &session{
		m: m, producer: producer, wake: make(chan struct{}, 1), deferred: map[registry.Name]deferral{},
		pace: rate.NewLimiter(rate.Every(batchInterval), batchBurst),
	}
}

// producerRow caches what the registry says about an nsqd at one log index.
type producerRow struct {
	index     uint64
	info      registry.ProducerInfo
	id        registry.SessionID // id is this peer's session, if it has one.
	first     bool               // first is set if that is the first of the nsqd's sessions.
	elsewhere bool               // elsewhere is set if another peer has a session.
}

func readProducerRow(v *store.View, self registry.NodeID, producer registry.ProducerID) producerRow {
	info, sessions, _ := v.Producer(producer)
	row := producerRow{info: info}
	row.index, _ = v.Applied()
	for i, session := range sessions {
		if session.ID.Node == self {
			row.id, row.first = session.ID, i == 0
		} else {
			row.elsewhere = true
		}
	}
	return row
}

func (s *session) newestLocked() *Connection { return s.connections[len(s.connections)-1] }

func (s *session) lastCommandLocked() time.Time {
	return slices.MaxFunc(s.connections, func(a, b *Connection) int { return a.lastCommand.Compare(b.lastCommand) }).lastCommand
}

func (s *session) declaresLocked(name registry.Name) bool {
	return slices.ContainsFunc(s.connections, func(c *Connection) bool { return c.declared.has(name) })
}

// isCompleteLocked reports whether every connection has finished its initial registration.
func (s *session) isCompleteLocked() bool {
	return !slices.ContainsFunc(s.connections, func(c *Connection) bool { return c.phase < established })
}

// reopenLocked makes the next batch open the session. The leader may still be closing the old ID, so none is used twice.
func (s *session) reopenLocked() {
	s.m.seq++
	s.id, s.presence = registry.SessionID{Node: s.m.cfg.Node, Epoch: s.m.cfg.Epoch, Seq: s.m.seq}, opening
}

// loseLocked handles the news that the leader has closed the session.
func (s *session) loseLocked(now time.Time) {
	s.m.log.Info("registry lacks a connected nsqd: adding it again", "producer", logring.Clip(s.producer), "session", s.id)
	s.presence, s.openedAt = lost, 0
	s.doubtLocked(now)
	if slices.ContainsFunc(s.connections, func(c *Connection) bool { return c.awaited != nil }) {
		s.reopenLocked()
	}
}

// doubtLocked notes that the registry may lack the names of the current connections.
func (s *session) doubtLocked(now time.Time) {
	for _, c := range s.connections {
		c.doubtedAt = now
	}
}

// restoreLocked queues all names of a connection again. A durable name is created only if its REGISTER is uncommitted.
func (s *session) restoreLocked(c *Connection) {
	replay := change{after: c.openIndex, replay: true, unconfirmed: c.aliveAt.Before(c.doubtedAt)}
	if c.doubtedAt = (time.Time{}); s.presence == lost {
		s.reopenLocked()
	}
	b := s.scheduleLocked(immediately)
	for name := range c.declared.all {
		if _, queued := b.changes[name]; queued {
			continue
		}
		if after, found := c.uncommitted[name]; found {
			s.queueLocked(name, change{after: after})
		} else {
			s.queueLocked(name, replay)
		}
	}
	c.uncommitted = nil
}

// saveUncommittedLocked records the REGISTERs of a connection that the session forgets when it replaces the connection.
func (s *session) saveUncommittedLocked(c *Connection) {
	if c.uncommitted == nil {
		c.uncommitted = map[registry.Name]uint64{}
	}
	save := func(name registry.Name, ch change) {
		if !ch.replay && c.declared.has(name) {
			c.uncommitted[name] = max(c.uncommitted[name], ch.after)
		}
	}
	for name, d := range s.deferred {
		save(name, d.change)
	}
	for _, b := range []*batch{s.inFlight, s.next} {
		if b != nil {
			for name, ch := range b.changes {
				save(name, ch)
			}
		}
	}
}

// replaceOlderLocked removes the connections that c replaces. What only they have declared goes with the next sweep.
func (s *session) replaceOlderLocked(c *Connection) {
	for _, older := range slices.Clone(s.connections[:slices.Index(s.connections, c)]) {
		switch {
		case older.phase == evicted:
			older.leaveLocked(closed)
		case c.replaces(older):
			s.saveUncommittedLocked(older)
			older.leaveLocked(replaced)
		}
	}
}

// checkLocked does the periodic work of a session. It retries at most retries names that were refused.
func (s *session) checkLocked(now time.Time, retries int) {
	for i := len(s.connections) - 1; i >= 0; i = min(i, len(s.connections)) - 1 { // Each step may remove connections.
		c := s.connections[i]
		c.aliveAt, c.checked = c.checked, c.lastCommand
		c.establishIfQuietLocked(now)
		if c.phase == evicted && now.Sub(c.lastCommand) >= reconnectTimeout {
			c.leaveLocked(closed)
		}
	}
	if len(s.connections) == 0 {
		return
	}
	if silence := now.Sub(s.lastCommandLocked()); !s.silent && silence > s.m.cfg.InactiveTimeout {
		s.silent = true
		s.scheduleLocked(immediately)
		s.m.log.Info("nsqd is silent: lookups leave it out until it returns", "producer", logring.Clip(s.producer), "silent", silence)
	}
	if isOpen := s.presence == active || s.presence == suspended; isOpen && s.row.index >= s.openedAt {
		if s.row.id == s.id {
			s.checkSharingLocked(now)
		} else {
			s.loseLocked(now)
		}
	}
	s.retryDeferredLocked(retries)
	for _, c := range s.connections {
		if !c.doubtedAt.IsZero() && s.mayRestoreLocked(c) {
			s.restoreLocked(c)
		}
	}
	if s.needsSweep && s.presence != lost && s.isCompleteLocked() {
		s.scheduleLocked(immediately).sweep, s.needsSweep = true, false
	}
}

// mayRestoreLocked reports whether the names of a doubted connection are to be registered again. nsqd may have given
// the connection up long ago and withdrawn names since, so that needs a sign of life if nsqd has another connection.
func (s *session) mayRestoreLocked(c *Connection) bool {
	newest := s.newestLocked()
	isOnlySource := !s.row.elsewhere && (c == newest || !newest.isNSQD)
	return (isOnlySource || !c.aliveAt.Before(c.doubtedAt)) && s.m.queued < maxRestoring
}
