// Package connlimit limits the connections of an HTTP server, in total and per client IP address.
//
// Clients keep connections open that they rarely use: go-nsq does so for 90 s after each poll. At a limit, the
// connection that has been idle longest is therefore evicted. If none is idle, the new connection gets a slot in a
// small reserve, in which the server should serve only health checks and operators.
package connlimit

import (
	"container/list"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync"
	"time"
)

// Shortage names the resource whose lack kept a connection from getting a regular slot.
type Shortage string

// These values are also used as metric labels.
const (
	Memory      Shortage = "memory"
	Connections Shortage = "connections"
)

// Config configures a Limiter. The callbacks are required, and run while the Limiter's lock is held.
type Config struct {
	Max, MaxPerAddress, Reserve int

	OnCount func(open int) // OnCount receives the number of occupied slots after each change.
	OnEvict func(*Conn)
}

// Limiter assigns slots to connections. It is safe for concurrent use.
type Limiter struct {
	cfg Config

	mu        sync.Mutex
	all       pool
	byAddress map[netip.Addr]*pool
	reserve   pool
}

// pool is a set of connections that share one limit.
type pool struct {
	capacity, open int
	idle           list.List // idle holds *Conn values, with the longest idle at the front.
}

// New returns a Limiter with no connections.
func New(cfg Config) *Limiter {
	return &Limiter{
		cfg: cfg, all: pool{capacity: cfg.Max}, reserve: pool{capacity: cfg.Reserve}, byAddress: map[netip.Addr]*pool{},
	}
}

// Admit gives a new connection a slot. If memory is low, it grants a regular slot only in exchange for an idle
// connection. If even the reserve is full, ok is false and the caller must close the connection.
func (l *Limiter) Admit(conn net.Conn, from netip.Addr, memoryLow bool) (c *Conn, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	own := l.byAddress[from]
	if own == nil {
		own = &pool{capacity: l.cfg.MaxPerAddress}
	}
	c = &Conn{Conn: conn, Shortage: l.makeRoomLocked(own, memoryLow), limiter: l, address: from}
	switch {
	case c.Shortage == "":
		l.byAddress[from] = own
		c.pools = []*pool{own, &l.all}
	case l.ensureSlotLocked(&l.reserve):
		// Idle connections can be evicted, so clients that send nothing cannot use up the reserved slots.
		c.pools, c.betweenRequests = []*pool{&l.reserve}, true
		c.setIdleLocked(true)
	default:
		return c, false
	}
	for _, p := range c.pools {
		p.open++
	}
	l.cfg.OnCount(l.all.open + l.reserve.open)
	return c, true
}

// Active returns the number of regular connections that are not idle, in total and for the busiest address.
func (l *Limiter) Active() (total, busiest int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.byAddress {
		busiest = max(busiest, p.open-p.idle.Len())
	}
	return l.all.open - l.all.idle.Len(), busiest
}

// makeRoomLocked evicts idle connections as needed to free a regular slot. It returns "" if it succeeds.
func (l *Limiter) makeRoomLocked(own *pool, memoryLow bool) Shortage {
	if memoryLow {
		if !l.evictLocked(&l.all) {
			return Memory
		}
		if l.all.idle.Len() > l.all.capacity/16 {
			l.evictLocked(&l.all) // While many connections are idle, evict a second one to reduce memory use.
		}
	}
	if !l.ensureSlotLocked(own) || !l.ensureSlotLocked(&l.all) {
		return Connections
	}
	return ""
}

func (l *Limiter) ensureSlotLocked(p *pool) bool { return p.open < p.capacity || l.evictLocked(p) }

// evictLocked frees the slot of the longest idle connection in p, if there is one. It interrupts that connection's read
// instead of closing it, so that a request that has just arrived still gets its response.
func (l *Limiter) evictLocked(p *pool) bool {
	oldest := p.idle.Front()
	if oldest == nil {
		return false
	}
	c := oldest.Value.(*Conn)
	l.releaseLocked(c)
	c.evicted = true
	_ = c.SetReadDeadline(time.Unix(1, 0)) // This fails only if the connection is already closed.
	l.cfg.OnEvict(c)
	return true
}

func (l *Limiter) releaseLocked(c *Conn) {
	c.setIdleLocked(false)
	for _, p := range c.pools {
		p.open--
	}
	c.pools = nil
	if own := l.byAddress[c.address]; own != nil && own.open == 0 {
		delete(l.byAddress, c.address)
	}
}

// Conn is a connection that occupies a slot until it is closed or evicted.
type Conn struct {
	net.Conn
	// Shortage says why the connection did not get a regular slot. It is empty if it did.
	Shortage Shortage

	limiter         *Limiter
	address         netip.Addr
	betweenRequests bool // betweenRequests is true if the next Read waits for a new request.

	// The remaining fields are guarded by limiter.mu.
	pools       []*pool
	idleEntries []*list.Element // While the connection is idle, it has one entry in each of its pools.
	evicted     bool
}

// SetState must be called from http.Server.ConnState. A connection counts as idle only once it blocks in Read, because
// a pipelined request may already be buffered.
func (c *Conn) SetState(state http.ConnState) {
	if state == http.StateIdle || state == http.StateActive {
		c.betweenRequests = state == http.StateIdle
	}
}

// KeepAlive reports whether the connection may serve another request. Only a handler may call it. That needs no lock,
// because a connection cannot be evicted while it serves a request.
func (c *Conn) KeepAlive() bool { return !c.evicted && c.Shortage == "" }

func (c *Conn) Read(b []byte) (int, error) {
	if c.betweenRequests {
		c.betweenRequests = false
		if evicted := c.setIdle(true); evicted {
			return 0, os.ErrDeadlineExceeded
		}
		defer c.setIdle(false)
	}
	return c.Conn.Read(b)
}

// Close releases the slot and closes the connection. It is safe to call more than once.
func (c *Conn) Close() error {
	l := c.limiter
	l.mu.Lock()
	l.releaseLocked(c)
	l.cfg.OnCount(l.all.open + l.reserve.open)
	l.mu.Unlock()
	return c.Conn.Close()
}

func (c *Conn) setIdle(idle bool) (evicted bool) {
	c.limiter.mu.Lock()
	defer c.limiter.mu.Unlock()
	c.setIdleLocked(idle)
	return c.evicted
}

func (c *Conn) setIdleLocked(idle bool) {
	for i, entry := range c.idleEntries {
		c.pools[i].idle.Remove(entry)
	}
	c.idleEntries = c.idleEntries[:0]
	if idle {
		for _, p := range c.pools {
			c.idleEntries = append(c.idleEntries, p.idle.PushBack(c))
		}
	}
}
