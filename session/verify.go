package session

import (
	"context"
	"time"

	"github.com/lookupd/lookupd/registry"
)

// WaitMode selects the clients whose REGISTER and UNREGISTER wait for the commit. nsqd never reads the responses, and
// creates topics without their channels until it has received them from all its peers.
type WaitMode string

// The wait modes.
const (
	WaitAuto   WaitMode = "auto"   // All clients wait, except verified nsqds.
	WaitAlways WaitMode = "always" // All clients wait.
	WaitNever  WaitMode = "never"  // No client waits, and each is treated as an nsqd.
)

// Verifier recognizes nsqds. It must be safe for concurrent use.
type Verifier interface {
	// Verify returns an error unless the client is the nsqd that it claims to be. startTime is when that process
	// started, in Unix seconds, or 0 if that is unknown.
	Verify(ctx context.Context, client registry.ProducerInfo) (startTime int64, err error)
}

const (
	verifyTimeout = 2 * time.Second // This includes the wait for a slot.
	maxProbes     = 256
)

// verification is what is known about a client beyond its IDENTIFY.
type verification struct {
	isNSQD    bool
	startTime int64
	verifyErr error
	waited    time.Duration // waited is the total wait for commits during the initial registration.
}

// startVerificationLocked verifies the client in the background. It returns the batch that opens the session.
func (c *Connection) startVerificationLocked() *batch {
	if c.m.cfg.WaitForCommit == WaitNever {
		c.trustLocked()
	}
	if c.m.cfg.Verifier == nil {
		return c.s.scheduleLocked(immediately)
	}
	id := c.s.id
	c.m.startLocked(func() { c.verify(id) })
	return c.s.scheduleLocked(afterVerification)
}

// verify calls the Verifier. id is the session ID under which the connection is being opened.
func (c *Connection) verify(id registry.SessionID) {
	m := c.m
	ctx, cancel := context.WithTimeout(m.ctx, verifyTimeout)
	defer cancel()
	startTime, err := int64(0), context.DeadlineExceeded
	select {
	case m.probes <- struct{}{}:
		startTime, err = m.cfg.Verifier.Verify(ctx, c.info)
		<-m.probes
	case <-ctx.Done():
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	s := c.s
	if c.verifyErr = err; c.phase > established {
		return
	}
	if err == nil {
		c.trustLocked()
		if c.startTime = startTime; startTime != s.connections[0].startTime || c.phase == established {
			s.replaceOlderLocked(c)
		}
	}
	if c.startTime != 0 && s.proposedID == id {
		// The session was opened without the start time. Opening it again can make the registry drop all its names.
		s.reopenLocked()
		s.restoreLocked(c)
	}
	if s.presence == opening {
		s.scheduleLocked(c.priorityLocked(registry.Name{}))
	}
}

// trustLocked treats the client as an nsqd.
func (c *Connection) trustLocked() {
	if !c.isNSQD && c.m.cfg.WaitForCommit != WaitAlways {
		close(c.accepted)
	}
	c.isNSQD = true
}

func (c *Connection) isAccepted() bool {
	select {
	case <-c.accepted:
		return true
	default:
		return false
	}
}

// mayRepairLocked reports whether the client has no channel of a topic, and may be an nsqd. The verification need not
// have finished, because the leader repeats it.
func (c *Connection) mayRepairLocked(topic string) bool {
	return c.m.cfg.Verifier != nil && c.verifyErr == nil && len(c.declared.topics[topic]) == 0
}
