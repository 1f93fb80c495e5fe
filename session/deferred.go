package session

import (
	"errors"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/registry"
)

const (
	// maxRetries is roughly how many refused names each check retries. The sessions share it equally.
	maxRetries = 1000
	// deletionGrace is how long nsqadmin may take to delete a name on the nsqds after it has deleted it in lookupd.
	deletionGrace = 5 * time.Second
)

// deferral is a declared name that could not be registered.
type deferral struct {
	change
	reason error // reason is ErrDiskLow, errFull or registry.ErrDeleted.
	since  time.Time
	index  uint64 // index was applied at since.
}

// deferRefusedLocked sets aside the declared names that cannot be registered at a log index.
func (s *session) deferRefusedLocked(b *batch, names []plannedName, index uint64) {
	for _, n := range names {
		_, inBatch := b.changes[n.Name]
		d, wasDeferred := s.deferred[n.Name]
		awaitsRegister := wasDeferred && !d.kind.isReplay()
		switch {
		case !inBatch: // Only a sweep has read the name.
		case awaitsRegister && n.kind.isReplay(): // A replay cannot stand in for a REGISTER, which may create the name.
		case n.action == doDefer:
			b.refused[n.Name] = n.refusal
			s.deferLocked(n, index)
		default:
			delete(s.deferred, n.Name)
		}
	}
}

// deferLocked adds a name to the deferred ones. Its wait continues if it is the same REGISTER with the same refusal.
func (s *session) deferLocked(n plannedName, index uint64) {
	d, wasDeferred := s.deferred[n.Name]
	if !errors.Is(d.reason, n.refusal) || d.after != n.after {
		d.since, d.index = time.Now(), index
	}
	d.change, d.reason = n.withoutUnregister(), n.refusal
	s.deferred[n.Name] = d
	if !wasDeferred && n.standing != deleted && s.newestLocked().isAccepted() { // Others get this as their response.
		s.m.refusals.WarnOnce(string(s.producer), "cannot register a name of an nsqd yet",
			"producer", logring.Clip(s.producer), "topic", n.Topic, "channel", n.Channel, "reason", n.refusal)
	}
}

// retryDeferredLocked queues up to limit deferred names again.
//
// If a name was deleted after its REGISTER arrived, this peer may merely have applied an earlier deletion late. The
// name is created again only once nsqd has shown that it keeps it. Otherwise nsqd is about to unregister it.
func (s *session) retryDeferredLocked(limit int) {
	for name, d := range s.deferred {
		if limit <= 0 {
			return
		}
		limit--
		if s.isRetryingLocked(name) {
			continue
		}
		keeps := func(c *Connection) bool { return c.keepsLocked(name, d.since) }
		if errors.Is(d.reason, registry.ErrDeleted) && slices.ContainsFunc(s.connections, keeps) {
			d.after = d.index // A deletion after that starts the wait again.
		}
		s.queueOnceLocked(name, d.change)
	}
}

// isRetryingLocked reports whether a name is in flight, or will be queued once its client is confirmed to be alive.
// A second retry would remain after the first one is committed, and could undo a later deletion.
func (s *session) isRetryingLocked(name registry.Name) bool {
	if _, found := s.inFlight.change(name); found {
		return true
	}
	return slices.ContainsFunc(s.connections, func(c *Connection) bool {
		_, isSuspect := c.suspects[name]
		return isSuspect || c.overriding == name
	})
}

// keepsLocked reports whether nsqd has shown that it keeps a name whose deletion this peer noticed at a time.
func (c *Connection) keepsLocked(name registry.Name, noticed time.Time) bool {
	return c.declared.has(name) && c.aliveAt.Sub(noticed) >= deletionGrace
}
