package model_test

import (
	"errors"
	"fmt"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// simNsqd is a producer, with a connection to some of the peers.
type simNsqd struct {
	w    *simWorld
	info registry.ProducerInfo
	// Guarded by the world's lock.
	alive  bool
	all    []*simConn
	listed []store.Name // what its HTTP port returns
}

func newNsqd(w *simWorld, i int) *simNsqd {
	host := fmt.Sprint("h", i)
	return &simNsqd{w: w, alive: true, info: registry.ProducerInfo{
		Hostname: host, BroadcastAddress: host, TCPPort: 4150, HTTPPort: 4151, Version: "1.3.0",
	}}
}

// declaration is a name that was registered on a connection.
type declaration struct{ deleted bool } // by others, since the latest REGISTER

// simConn is a connection. One goroutine does what its nsqd says on it.
type simConn struct {
	w      *simWorld
	nsqd   *simNsqd
	number int
	info   registry.ProducerInfo // as the nsqd was then
	peer   *simStart
	to     chan func(*session.Connection)

	// Guarded by the world's lock.
	began     time.Time
	over      bool // it has ended
	overSince uint64
	silent    bool
	heard     time.Time // the latest command
	last      time.Time // the latest IDENTIFY or REGISTER
	declared  map[store.Name]*declaration
	dropped   map[store.Name]uint64 // when it was withdrawn
	listed    []store.Name          // what its peer has fetched over HTTP
	registers int
	started   bool // it has sent a PING or an UNREGISTER
}

func (c *simConn) String() string {
	if c == nil {
		return "nobody"
	}
	return fmt.Sprintf("%s#%d at %s", c.nsqd.info.BroadcastAddress, c.number, c.peer.node)
}

func (c *simConn) holder() holder { return holderOf(c.nsqd.info.ID(), c.peer.node) }

// live reports whether c is a connection to a living peer.
func (c *simConn) live() bool { return c != nil && !c.over && !c.peer.dead }

// connect opens a connection, which declares names; nil if the peer is dead.
func (n *simNsqd) connect(p *simPeer, names ...store.Name) *simConn {
	w := n.w
	w.mu.Lock()
	if p.runs == nil || !n.alive {
		w.mu.Unlock()
		return nil
	}
	c := &simConn{
		w: w, nsqd: n, number: len(n.all) + 1, info: n.info, peer: p.runs, to: make(chan func(*session.Connection), 256),
		began: time.Now(), heard: time.Now(), last: time.Now(),
		declared: map[store.Name]*declaration{}, dropped: map[store.Name]uint64{},
	}
	n.all = append(n.all, c)
	h := c.holder()
	w.noteGapLocked(h)
	w.connections[h] = append(w.connections[h], c)
	w.acted[h] = time.Now()
	delete(w.swept, h)
	w.noteLocked("%s connects", c)
	w.mu.Unlock()
	for _, name := range names {
		c.register(name)
	}
	info := c.info
	info.RemoteAddress = fmt.Sprintf("10.0.0.1:%d", 40000+c.number)
	w.start(func() { c.run(info) })
	return c
}

func (c *simConn) run(info registry.ProducerInfo) {
	s, err := c.peer.manager.Open(info)
	if err != nil {
		return
	}
	ping := time.NewTicker(simPing)
	defer ping.Stop()
	for {
		select {
		case <-c.peer.ctx.Done():
			return
		case <-ping.C:
			c.ping(s)
		case do := <-c.to:
			do(s)
		}
		c.w.mu.Lock()
		over := c.over
		c.w.mu.Unlock()
		if over {
			return
		}
	}
}

// tell has the connection's goroutine do something.
func (c *simConn) tell(do func(*session.Connection)) {
	select {
	case c.to <- do:
	default:
	}
}

// noteGapLocked is called before a producer is heard.
func (w *simWorld) noteGapLocked(h holder) {
	if heard, _ := w.heardLocked(h); !heard.IsZero() && time.Since(heard) > simInactive {
		w.gap[h], w.acted[h] = true, time.Now()
	}
}

func (c *simConn) ping(s *session.Connection) {
	w := c.w
	w.mu.Lock()
	if c.silent {
		w.mu.Unlock()
		return
	}
	now, h := time.Now(), c.holder()
	w.noteGapLocked(h)
	c.heard, c.started = now, true
	if _, declared := w.heardLocked(h); now.Sub(declared) >= 5*time.Second {
		w.releaseLocked(h)
		if w.wellLocked(c.peer.simPeer) > simSettle && now.Sub(w.opened[h]) > simSettle && w.swept[h].IsZero() {
			w.swept[h] = now
		}
	}
	w.mu.Unlock()
	s.Ping()
}

// say notes a command, and returns when the connection's peer may answer it.
func (c *simConn) say(what string, name store.Name, note func()) {
	w := c.w
	w.mu.Lock()
	defer w.mu.Unlock()
	w.turn++
	w.noteGapLocked(c.holder())
	c.heard, w.acted[c.holder()] = time.Now(), time.Now()
	w.noteLocked("%s: %s %v", c, what, name)
	note()
}

func (c *simConn) register(name store.Name) {
	c.tell(func(s *session.Connection) {
		c.say("REGISTER", name, func() {
			c.last = time.Now()
			c.registers++
			c.w.after(simQuietPeriod, c.allowSweepLocked)
			if time.Since(c.w.swept[c.holder()]) < time.Second {
				delete(c.w.swept, c.holder()) // this may have kept the sweep from its end
			}
			c.declared[store.Name{Topic: name.Topic}] = &declaration{}
			c.declared[name] = &declaration{}
		})
		sent := time.Now()
		err := s.Register(name.Topic, name.Channel)
		if err == nil {
			c.checkAcknowledged(name, sent)
		}
		c.answered(err)
	})
}

func (c *simConn) unregister(name store.Name) {
	c.tell(func(s *session.Connection) {
		c.say("UNREGISTER", name, func() {
			c.dropped[name], c.started = c.w.turn, true
			for n := range c.declared {
				if n == name || name.Channel == "" && n.Topic == name.Topic {
					delete(c.declared, n)
					c.dropped[n] = c.w.turn
				}
			}
			c.w.releaseLocked(c.holder())
		})
		c.answered(s.Unregister(name.Topic, name.Channel))
	})
}

// answered: a command takes effect, or surely will, or it is said that it does not.
func (c *simConn) answered(err error) {
	w := c.w
	w.mu.Lock()
	defer w.mu.Unlock()
	w.acted[c.holder()] = time.Now()
	switch {
	case err == nil:
	case !errors.Is(err, session.ErrUnavailable):
		w.failLocked("%s: %v", c, err)
	case c.live() && w.wellLocked(c.peer.simPeer) > simSettle:
		w.failLocked("%s: %v, with nothing in the way", c, err)
	default:
		w.noteLocked("%s: %v", c, err)
	}
}

// setSilent stops the PINGs, as a network does that went dead.
func (c *simConn) setSilent(silent bool) {
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	c.silent = silent
	c.w.noteLocked("%s silent: %v", c, silent)
}

// close ends the connection from nsqd's side, or its half-open rest.
func (c *simConn) close() {
	c.tell(func(s *session.Connection) {
		w, h := c.w, c.holder()
		w.mu.Lock()
		w.noteLocked("%s closes", c)
		w.turn++
		c.over, c.overSince, w.acted[h] = true, w.turn, time.Now()
		delete(w.swept, h)
		w.releaseLocked(h)
		w.mu.Unlock()
		s.Close()
	})
}

// connectionsLostLocked: the peer at the other end has died.
func (w *simWorld) connectionsLostLocked(s *simStart) {
	for h := range w.connections {
		if h.Node == s.node {
			w.acted[h] = time.Now()
			delete(w.swept, h)
		}
	}
}

// stop ends all connections.
func (n *simNsqd) stop() {
	n.w.mu.Lock()
	n.alive = false
	all := n.all
	n.w.noteLocked("%s ends", n.info.BroadcastAddress)
	n.w.mu.Unlock()
	for _, c := range all {
		c.close()
	}
}
