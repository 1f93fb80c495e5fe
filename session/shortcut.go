package session

import (
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// A REGISTER of a name that this peer already holds normally waits for a read barrier, because the
// local state may lack a delete that another peer has acknowledged. During the initial registration
// the shortcut replies at once instead, and verifies many such names behind one trailing barrier.
// docs/dev/consensus.md states the guarantee.
const (
	// shortcutThreshold is the number of REGISTERs on a connection that never take the shortcut. A
	// small nsqd would gain nothing from the weaker guarantee.
	shortcutThreshold = 8
	// shortcutWindow is how long after the start of a successful barrier the shortcut is allowed.
	shortcutWindow = 250 * time.Millisecond
	// verifyDelay is how long names are collected for one trailing barrier.
	verifyDelay = 20 * time.Millisecond
)

// startingLocked reports whether nsqd may still be in its initial registration, during which it
// sends nothing but REGISTER.
func (c *Connection) startingLocked() bool { return !c.ended && !c.pinged && !c.unregistered }

// mayShortcutLocked reports whether the local state is recent enough to acknowledge a REGISTER.
func (c *Connection) mayShortcutLocked() bool {
	s := c.s
	return c.registers > shortcutThreshold && !s.reopen && !s.suspended && s.m.now() < s.shortcutUntil
}

// holds reports whether the local state shows that this peer holds the name for the nsqd.
func (s *session) holds(name registry.Name) (held bool) {
	err := s.m.cfg.Cluster.View(func(v *store.View) error {
		held = v.Holds(s.m.cfg.Node, s.producer, name.Topic, name.Channel)
		return nil
	})
	return held && err == nil
}

// verifyLaterLocked schedules the trailing barrier for a name that has taken the shortcut.
func (s *session) verifyLaterLocked(name registry.Name) {
	s.unverified = append(s.unverified, name)
	if len(s.unverified) == 1 {
		s.m.startLocked(s.verify)
	}
}

// verify has reconcile compare the unverified names behind a barrier, and register the missing ones.
func (s *session) verify() {
	m := s.m
	select {
	case <-time.After(verifyDelay):
	case <-m.ctx.Done():
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(s.connections) > 0 {
		for _, name := range s.unverified {
			s.changeLocked(name, registry.Name{Topic: name.Topic}).needsBarrier = true
		}
	}
	s.unverified = nil
}
