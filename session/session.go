package session

import (
	"log/slog"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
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

func (p presence) isOpen() bool { return p == active || p == suspended }

// session is the presence of an nsqd on this peer, over all its connections. Manager.mu guards the fields after wake.
type session struct {
	m        *Manager
	log      *slog.Logger
	producer registry.ProducerID
	row      producerRow   // Only Manager.checkPeriodically uses row, without the mutex.
	wake     chan struct{} // wake interrupts the waits of the session's goroutine.

	connections    []*Connection // The newest connection is the last.
	standby        []*Connection // standby has the replaced connections that the nsqd may still have open.
	id, proposedID registry.SessionID
	presence       presence
	openedAt       uint64 // openedAt is the log index of the last OpenSession, or 0 if it was closed since.
	silent         bool   // silent is set if no command has arrived for Config.InactiveTimeout.
	needsSweep     bool   // needsSweep is set if this peer may hold names that no connection declares.
	sharing        sharing

	inFlight, next *batch // The session has a goroutine while either is set.
	pace           *rate.Limiter
	deferred       map[registry.Name]deferral
	unlisted       map[string]unlistedTopic
	withdrawn      map[string]withdrawnTopic
}

func newSession(m *Manager, producer registry.ProducerID) *session {
	return &session{
		m: m, producer: producer, wake: make(chan struct{}, 1), deferred: map[registry.Name]deferral{},
		unlisted: map[string]unlistedTopic{}, withdrawn: map[string]withdrawnTopic{},
		log:  m.log.With("producer", logring.Clip(producer)),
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
	byLastCommand := func(a, b *Connection) int { return a.lastCommand.Compare(b.lastCommand) }
	return slices.MaxFunc(s.connections, byLastCommand).lastCommand
}

func (s *session) declaresLocked(name registry.Name) bool {
	return slices.ContainsFunc(s.connections, func(c *Connection) bool { return c.declared.has(name) })
}

// isCompleteLocked reports whether every connection has declared all names of its nsqd.
func (s *session) isCompleteLocked() bool {
	return !slices.ContainsFunc(s.connections, func(c *Connection) bool { return !c.isCompleteLocked() })
}

// reopenLocked makes the next batch open the session under a new ID, because the leader may be closing the old one.
func (s *session) reopenLocked() {
	s.m.seq++
	s.id, s.presence = registry.SessionID{Node: s.m.cfg.Node, Epoch: s.m.cfg.Epoch, Seq: s.m.seq}, opening
	s.notify()
}

// checkLocked does the periodic work of a session. It retries at most retries names that were refused.
func (s *session) checkLocked(now time.Time, retries int) {
	for i := len(s.connections) - 1; i >= 0; i = min(i, len(s.connections)) - 1 { // Each step may remove connections.
		c := s.connections[i]
		if c.phase != evicted { // An evicted connection stays in the session whether or not its nsqd is alive.
			c.aliveAt, c.checked = c.checked, c.lastCommand
		}
		c.establishIfQuietLocked(now)
		c.retryVerificationLocked(now)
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
		s.log.Info("nsqd is silent: lookups leave it out until it returns", "silent", silence)
	}
	if s.rowIsCurrentLocked() && s.row.id == s.id {
		s.checkSharingLocked(now)
	}
	s.expireWithdrawnLocked(now)
	s.retryDeferredLocked(retries)
	s.reconcileLocked(now)
	if s.needsSweep && s.presence != lost && s.isCompleteLocked() {
		s.scheduleLocked(immediately).sweep, s.needsSweep = true, false
	}
}

// rowIsCurrentLocked reports whether the session was opened, and s.row was read after that.
func (s *session) rowIsCurrentLocked() bool {
	return s.presence.isOpen() && s.row.index >= s.openedAt
}

// reconcileLocked notices that the leader has closed the session, and restores the names that the registry may lack.
func (s *session) reconcileLocked(now time.Time) {
	if len(s.connections) > 0 && s.rowIsCurrentLocked() && s.row.id != s.id {
		s.loseLocked(now)
	}
	for _, c := range s.connections {
		if !c.doubtedAt.IsZero() && s.mayRestoreLocked(c) {
			s.restoreLocked(c)
		}
	}
}
