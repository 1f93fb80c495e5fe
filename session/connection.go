package session

import (
	"net/netip"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/registry"
)

// Connection is one connection of an nsqd, from IDENTIFY to its end. Its methods
// are called by one goroutine at a time.
type Connection struct {
	s       *session
	info    registry.ProducerInfo
	address netip.Addr // of info.RemoteAddress
	opened  time.Duration

	redundant bool // nsqd has had a session on another peer during the current outage. Only Evict uses it.

	// Guarded by Manager.mu.
	ended     bool
	heard     time.Duration // when the last command came
	displaced time.Duration // since when the registry has the info of another nsqd, 0 if it has not
	declared  declared
	pinged    bool   // A PING has arrived.
	settled   bool   // nsqd has declared all that it had when it connected, so a topic that follows is new.
	created   string // the latest such topic, "" for none
	createdAt time.Duration
	evicted   bool // The socket is closed, but the names stay declared: see Evict.
	startup
}

// startup tracks the initial registration of a connection.
type startup struct {
	registers    int  // This many REGISTERs have arrived.
	misses       int  // This many of them needed a commit of their own.
	fetched      bool // nsqd's list of names has been requested.
	unregistered bool // An UNREGISTER has arrived.
}

// Register declares a topic, and a channel of it unless that is "". It returns nil
// once that is committed, else ErrUnavailable, ErrDiskLow or ErrLimit.
func (c *Connection) Register(topic, channel string) error {
	m, s, name := c.s.m, c.s, registry.Name{Topic: topic, Channel: channel}
	m.mu.Lock()
	err := c.declareLocked(name)
	starting, shortcut := c.startingLocked(), c.mayShortcutLocked()
	m.mu.Unlock()
	if err != nil {
		return err
	}
	// The order matters. This session proposes no removal of the name now that it is declared, and
	// if shortcut is true, the state that holds reads includes all its earlier removals.
	starting = starting && m.availability.Serving() == nil
	held := starting && s.holds(name)

	m.mu.Lock()
	if held && shortcut {
		s.verifyLaterLocked(name)
		m.mu.Unlock()
		return nil
	}
	if starting && !held {
		c.countMissLocked()
	}
	r := s.changeLocked(name, registry.Name{Topic: topic}) // the topic stays if the channel is withdrawn
	m.mu.Unlock()
	return c.wait(r, name)
}

// declareLocked adds a name to the connection. An error is the response to the REGISTER.
func (c *Connection) declareLocked(name registry.Name) error {
	m, s := c.s.m, c.s
	c.heardLocked()
	if c.ended {
		return ErrUnavailable
	}
	c.registers++
	c.matchPredictionLocked(name)
	missing := c.declared.missing(name)
	if missing > 0 && c.exceedsLimitsLocked(missing) {
		return ErrLimit
	}
	if c.settled && !c.declared.has(registry.Name{Topic: name.Topic}) {
		c.created, c.createdAt = name.Topic, m.now()
	}
	if !c.declared.has(registry.Name{Topic: name.Topic}) {
		m.byTopic[name.Topic] = append(m.byTopic[name.Topic], c)
	}
	c.declared.add(name)
	c.countLocked(missing)
	s.lastDeclared = m.now()
	if s.tooManyLocked() {
		s.reopen = true // then all that is declared is registered
		s.changeLocked()
		return ErrUnavailable
	}
	return nil
}

// exceedsLimitsLocked reports whether the connection may not declare this many more names.
func (c *Connection) exceedsLimitsLocked(more int) bool {
	m, limits := c.s.m, c.s.m.cfg.Limits
	return c.declared.names+more > limits.Registrations || m.from[c.address]+more > limits.FromAddress ||
		m.declared+more > 2*limits.InAll // twice, since old connections may be half open
}

// Unregister withdraws a channel, or a topic with all its channels if channel is
// "". It returns nil once that is committed, else ErrUnavailable, or ErrLimit if too
// many changes wait: the next sweep makes it then.
func (c *Connection) Unregister(topic, channel string) error {
	m, s, name := c.s.m, c.s, registry.Name{Topic: topic, Channel: channel}
	m.mu.Lock()
	c.heardLocked()
	if c.ended {
		m.mu.Unlock()
		return ErrUnavailable
	}
	c.unregistered = true
	s.endEvictedLocked()
	if channel == "" {
		c.unindexLocked(topic)
	}
	before := c.declared.names
	gone := append(c.declared.remove(name), s.predicted.names.remove(name)...)
	c.countLocked(c.declared.names - before)
	if s.tooManyLocked() {
		s.swept = false // the next sweep takes it out of the registry
		m.mu.Unlock()
		return ErrLimit
	}
	r := s.changeLocked(gone...)
	for _, name := range gone {
		r.withdrawn[name] = true
	}
	m.mu.Unlock()
	return c.wait(r, name)
}

func (c *Connection) wait(r *changeSet, name registry.Name) error {
	m := c.s.m
	if !m.wait(r, registerTimeout, maxDeclaring) {
		return ErrUnavailable
	}
	return r.refused[name]
}

// countLocked notes that the connection declares so many names more.
func (c *Connection) countLocked(more int) {
	m := c.s.m
	m.declared += more
	if m.from[c.address] += more; m.from[c.address] == 0 {
		delete(m.from, c.address)
	}
}

// Ping notes that nsqd is alive. It does not wait for the cluster.
func (c *Connection) Ping() {
	m, s := c.s.m, c.s
	m.mu.Lock()
	defer m.mu.Unlock()
	c.heardLocked()
	c.pinged = true
	// nsqd up to 1.0.0-compat reconnects with a PING, and declares its topics only after it.
	c.settled = c.settled || c.registers > 0 || m.now()-c.opened >= time.Second
	if !c.ended && !s.swept && m.now()-s.lastDeclared >= sweepAfter {
		s.sweepLocked()
	}
}

// sweepLocked removes what the registry holds and nsqd has not declared.
func (s *session) sweepLocked() {
	s.predictLocked(declared{})
	s.swept = true
	s.changeLocked()
	s.next.sweep, s.next.needsBarrier = true, true
}

// heardLocked notes that nsqd is alive: every command shows it.
func (c *Connection) heardLocked() {
	c.heard = c.s.m.now()
	if c.s.silent && !c.ended {
		c.s.silent = false
		c.s.changeLocked()
		c.s.m.log.Info("nsqd is back: lookups return it again", "producer", logring.Clip(c.s.producer), "remote", c.info.RemoteAddress)
	}
}

// Close ends the connection. The session ends with its last connection. Close does
// not wait for that. After Manager.Close it does nothing.
func (c *Connection) Close() {
	c.s.m.mu.Lock()
	defer c.s.m.mu.Unlock()
	if !c.ended && !c.evicted {
		c.s.endEvictedLocked()
		c.endLocked()
	}
}

// endLocked removes the connection from its session.
func (c *Connection) endLocked() {
	m, s := c.s.m, c.s
	c.ended = true
	for topic := range c.declared.topics {
		c.unindexLocked(topic)
	}
	c.countLocked(-c.declared.names)
	s.connections = slices.DeleteFunc(s.connections, func(other *Connection) bool { return other == c })
	if len(s.connections) > 0 {
		s.swept = false // what only this connection declared goes with the next sweep
		return
	}
	s.silent = false
	s.rememberLocked(c)
	s.changeLocked()
	m.log.Info("nsqd disconnected from this peer", "producer", logring.Clip(s.producer), "remote", c.info.RemoteAddress)
}
