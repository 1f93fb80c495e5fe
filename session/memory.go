package session

import (
	"fmt"

	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/registry"
)

// A peer that is out of memory drops further registrations, and only counts them for each connection. nsqd ignores the
// error, so the peer must get the names back: once they fit, it evicts the nsqd, which then reconnects and registers
// everything again. Until then, lookups keep returning the nsqd for the names that it has declared.
const (
	// bytesPerName is about how much memory a name takes at most while it is being registered.
	bytesPerName = 512
	// maxPendingWithoutMemory is how many pending names a peer keeps although it is out of memory.
	maxPendingWithoutMemory = 10_000
)

var errNoMemory = fmt.Errorf("%w: low memory, lookupd will close the connection when there is room to register again",
	ErrLimit)

// headroomLocked returns how many more names fit into memory. Queued changes count against it, because they take the
// most memory only when they are proposed, and because memory is measured with a delay.
func (m *Manager) headroomLocked() int64 {
	return m.cfg.FreeMemory.Load()/bytesPerName - int64(m.queued)
}

// dropLocked refuses a name for lack of memory. A new durable name is still created in the registry, which is on disk,
// so that other nsqds create the channel and it misses none of their messages.
func (c *Connection) dropLocked(name registry.Name, isNew bool, index uint64) error {
	m := c.m
	if c.dropped == 0 {
		m.refusals.Warn("low memory: dropping registrations of an nsqd, which will register again when there is room",
			"producer", logring.Clip(c.s.producer))
	}
	c.dropped = min(c.dropped+1, m.cfg.Limits.Registrations)
	if isNew && m.pending.size < maxPendingWithoutMemory {
		c.addPendingLocked(name, index)
	}
	return errNoMemory
}

// evictIfNamesFit evicts a connection whose names were dropped, if there is memory for all its names. That memory is
// reserved, so that not all nsqds return at once.
func (c *Connection) evictIfNamesFit() bool {
	m := c.m
	m.mu.Lock()
	defer m.mu.Unlock()
	names := c.declared.names + c.dropped
	if c.dropped == 0 || !c.phase.isLive() || int64(m.reserved+names) > m.headroomLocked() {
		return false
	}
	c.phase, c.reserved, m.reserved = evicted, names, m.reserved+names
	c.s.log.Info("enough memory again: closing the connection of an nsqd so that it registers all its names",
		"remote", c.info.RemoteAddress)
	return true
}

// isCompleteLocked reports whether nsqd has no name that the connection does not declare.
func (c *Connection) isCompleteLocked() bool { return c.phase >= established && c.dropped == 0 }
