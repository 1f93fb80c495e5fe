package session

import (
	"errors"
	"maps"
	"time"

	"github.com/lookupd/lookupd/internal/tcp"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// A REGISTER can arrive long after its client has given up the connection: the kernel keeps retransmitting it, and a
// paused peer finds it in its socket. If the name was deleted meanwhile, the REGISTER is suspect. It creates the name
// only once the connection has outlived it by a retransmission timeout, within which the client's FIN or reset arrives.

// WatchSocket sets the function that returns the state of the connection's socket. Any goroutine may call that
// function. Call WatchSocket before the first Register. Without it, only Close shows that the client has left.
func (c *Connection) WatchSocket(state func() tcp.State) { c.socketState.Store(&state) }

func (c *Connection) socket() tcp.State {
	if state := c.socketState.Load(); state != nil {
		return (*state)()
	}
	return tcp.StateOf(nil)
}

// mayPredateDeletion reports whether the client may have sent the current command, and given up, before a name was
// deleted. A client that has acknowledged all responses was still there after its previous command had arrived.
func (c *Connection) mayPredateDeletion(v *store.View, name registry.Name) bool {
	if !v.DeletedAfter(name, c.aliveIndex) {
		return false
	}
	if state := c.socket(); !state.Closed && !state.Unacknowledged {
		c.aliveIndex = c.index
	}
	return v.DeletedAfter(name, c.aliveIndex)
}

// confirmAlive reports whether the client still has the socket open. It must have acknowledged all responses, or one
// that was written after the call, because a busy client always has one in flight. That takes at least a retransmission
// timeout. It returns false if timeout fires first.
func (c *Connection) confirmAlive(timeout <-chan time.Time) bool {
	first := c.socket()
	for state := first; !state.Closed; {
		select {
		case <-time.After(state.RTO):
		case <-timeout:
			return false
		case <-c.m.ctx.Done():
			return false
		}
		state = c.socket()
		acknowledged := !state.Unacknowledged || state.BytesAcked > first.BytesWritten
		if acknowledged && !state.Closed {
			return true
		}
	}
	return false
}

// overrideDeletionLocked registers a name that was refused because of a deletion, for a client that waits for its
// response. If the client is really still there, its REGISTER overlaps the deletion and may take effect after it.
func (c *Connection) overrideDeletionLocked(name registry.Name) error {
	m, deadline := c.m, c.lastRegister.Add(registerTimeout)
	c.overriding = name
	defer func() { c.overriding = registry.Name{} }()
	for {
		m.mu.Unlock()
		index := m.appliedIndex()
		alive := c.confirmAlive(time.After(time.Until(deadline)))
		m.mu.Lock()
		if !alive || !c.phase.isLive() {
			c.suspectLocked(name, index)
			return ErrUnavailable
		}
		b := c.queueRegisterLocked(name, index, immediately)
		c.addPendingLocked(name, index)
		if err := c.respondLocked(b, true, time.Until(deadline)); err != nil {
			return err
		}
		if err := b.refused[name]; !errors.Is(err, registry.ErrDeleted) {
			return err
		}
	}
}

// suspectLocked registers a name again in the background, as of a log index, if the client turns out to be alive.
func (c *Connection) suspectLocked(name registry.Name, index uint64) {
	if c.suspects == nil {
		c.suspects = map[registry.Name]uint64{}
		c.m.startLocked(c.confirmSuspects)
	}
	// The topic stays declared if the channel is withdrawn.
	c.suspects[name], c.suspects[registry.Name{Topic: name.Topic}] = index, index
}

// confirmSuspects runs until the connection has no suspect REGISTER left, or has ended.
func (c *Connection) confirmSuspects() {
	m := c.m
	m.mu.Lock()
	defer m.mu.Unlock()
	for len(c.suspects) > 0 {
		suspects := maps.Clone(c.suspects)
		m.mu.Unlock()
		alive := c.confirmAlive(nil)
		m.mu.Lock()
		if !alive || !c.phase.isLive() {
			break
		}
		for name, index := range suspects {
			if latest, found := c.suspects[name]; found && latest == index {
				delete(c.suspects, name)
				c.queueRegisterLocked(name, index, immediately)
				c.addPendingLocked(name, index)
			}
		}
	}
	c.suspects = nil
}

// appliedIndex returns the log index of this peer's state.
func (m *Manager) appliedIndex() (index uint64) {
	_ = m.cfg.Cluster.View(func(v *store.View) error { // View fails only while the peer stops.
		index, _ = v.Applied()
		return nil
	})
	return index
}
