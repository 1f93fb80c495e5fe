package model_test

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// The bounds of the initial registration, as docs/dev/consensus.md states them.
const (
	simShortcutThreshold = 8
	simShortcutWindow    = 250 * time.Millisecond
	simQuietPeriod       = 1500 * time.Millisecond
)

// startLarge connects an nsqd that registers enough names for the bulk commit and the shortcut, while
// clients delete some of them. Its HTTP port may list names that it never registers.
func (s script) startLarge(n *simNsqd, p *simPeer) {
	var names []store.Name
	for range 8 {
		names = append(names, s.names()...)
	}
	s.mu.Lock()
	n.listed = append(s.names(), names...)
	s.mu.Unlock()
	c := n.connect(p, names...)
	if c == nil {
		return
	}
	s.wait(400 * time.Millisecond)
	pause := 30 * time.Millisecond
	if s.rng.IntN(4) == 0 { // The peer's state falls behind by more than the window.
		p.setCut(true)
		defer p.setCut(false)
		pause = 2 * simShortcutWindow
	}
	for _, name := range names[:4] {
		s.write(s.peers[s.rng.IntN(len(s.peers))], name)
		s.wait(time.Duration(s.rng.Int64N(int64(pause))))
		c.register(name)
	}
}

// ListNames is the HTTP port of all nsqds. One request in four fails.
func (s *simStart) ListNames(_ context.Context, info registry.ProducerInfo) (map[string][]string, error) {
	w := s.w
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.draw(4, "stats") == 0 {
		return nil, errors.New("connection refused")
	}
	n := w.nsqds[slices.IndexFunc(w.nsqds, func(n *simNsqd) bool { return n.info.ID() == info.ID() })]
	w.noteLocked("%s lists %v to %s", info.ID(), n.listed, s.node)
	topics := map[string][]string{}
	for _, name := range n.listed {
		channels := topics[name.Topic]
		if name.Channel != "" {
			channels = append(channels, name.Channel)
		}
		topics[name.Topic] = channels
		for _, c := range w.liveLocked(holderOf(info.ID(), s.node)) {
			c.listed = append(c.listed, name, store.Name{Topic: name.Topic})
		}
	}
	return topics, nil
}

// allowSweepLocked lets undeclared names go without a PING once an nsqd whose list was fetched is quiet.
func (c *simConn) allowSweepLocked() {
	w, h := c.w, c.holder()
	fetched := slices.ContainsFunc(w.connections[h], func(c *simConn) bool { return c.listed != nil })
	if _, last := w.heardLocked(h); fetched && time.Since(last) >= simQuietPeriod {
		w.releaseLocked(h)
	}
}

// heldName is a name that a peer holds for an nsqd.
type heldName struct {
	holder
	name store.Name
}

// noteHeldLocked records that the present registrations were in force until now.
func (w *simWorld) noteHeldLocked() {
	for name, holders := range w.model.Names {
		for h := range holders {
			w.lastHeld[heldName{h, name}] = time.Now()
		}
	}
}

// checkAcknowledged checks an OK: the registration was in force at some moment of the REGISTER or, if
// the shortcut is allowed, shortly before. checkLiveLocked finds a REGISTER that is lost afterwards.
func (c *simConn) checkAcknowledged(name store.Name, sent time.Time) {
	w := c.w
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.registers > simShortcutThreshold && !c.started {
		sent = sent.Add(-simShortcutWindow)
	}
	if last := w.lastHeld[heldName{c.holder(), name}]; !w.model.Names[name][c.holder()] && last.Before(sent) {
		w.failLocked("%s: OK for %v, which was last held at %s", c, name, w.at(last))
	}
}
