// Package connlimit limits the connections of an HTTP server, in total and per client IP address.
//
// A connection needs a slot to serve consumers. Clients keep connections open that they rarely use: go-nsq does so for
// 90 s after each poll. At a limit, the connection that has been idle longest is therefore evicted.
//
// If none is idle, the new connection is still accepted, because only its request shows whether it comes from an
// nsqd, a probe or an operator. Such an overflow connection serves one of those requests at once, whereas a consumer's
// request waits for a slot. Overflow connections may use a small reserve and the capacity that no slot is using. Once
// that is full too, the oldest one is displaced.
package connlimit

import (
	"container/list"
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/lookupd/lookupd/internal/tcp"
)

// Shortage names the resource whose lack keeps a connection from getting a slot.
type Shortage string

// These values are also used as metric labels.
const (
	Memory      Shortage = "memory"
	Connections Shortage = "connections"
)

const (
	// retryInterval is how often a caller that waits for a slot or for capacity checks again.
	retryInterval = 25 * time.Millisecond
	// requestGrace is how long an overflow connection has to send its request before it can be displaced. That
	// may include a TLS handshake.
	requestGrace = 100 * time.Millisecond
	// churnRate, in connections per second, bounds the CPU time spent on clients that reconnect as soon as they are
	// displaced or evicted. Further connections wait in the kernel's backlog, which by default empties at this rate
	// well within the 5 s that nsqd waits.
	churnRate = 1250
	// dormantAfter is the idle time after which a client is not expected to reconnect at once.
	dormantAfter = time.Second
)

// Config configures a Limiter. All functions are required. They run while the Limiter's lock is held.
type Config struct {
	Max, MaxPerAddress, Reserve int
	// MinIdle is how long a connection must have been idle to be evicted. A busy client would reconnect at once and
	// evict the next one.
	MinIdle time.Duration

	// Busy reports whether requests are waiting for CPU time.
	Busy func() bool
	// MemoryLow reports whether the number of open connections must not grow.
	MemoryLow func(open int) bool
	OnCount   func(open int) // OnCount receives the number of open connections after each change.
	// OnEvict is called when a connection is closed for the sake of others. The shortage is empty if it was idle.
	OnEvict func(Shortage)
}

// Limiter assigns slots to connections. It is safe for concurrent use.
type Limiter struct {
	cfg    Config
	churn  *rate.Limiter
	closed chan struct{} // closed tells Admit that a connection has been closed.

	mu        sync.Mutex
	open      map[*Conn]struct{} // open has every connection until it is closed, with or without a slot.
	all       pool
	waiting   int // waiting counts the requests in AwaitSlot.
	byAddress map[netip.Addr]*address
	overflow  list.List // overflow holds the *Conn values that can be displaced, with the oldest at the front.
}

// pool is a set of slots that share one limit.
type pool struct {
	capacity, used int
	idle           list.List // idle holds *Conn values, with the longest idle at the front.
}

// address is the state of one client IP address.
type address struct {
	pool
	ip   netip.Addr
	open int
	// head is a semaphore for the first of the requests that wait for a slot. Only that one checks for a free slot.
	head chan struct{}
}

// New returns a Limiter with no connections.
func New(cfg Config) *Limiter {
	return &Limiter{
		cfg: cfg, churn: rate.NewLimiter(churnRate, max(1, cfg.Reserve)), closed: make(chan struct{}, 1),
		open: map[*Conn]struct{}{}, all: pool{capacity: cfg.Max}, byAddress: map[netip.Addr]*address{},
	}
}

// Admit accounts for a new connection, and gives it a slot if there is one. It blocks while there is no capacity even
// for an overflow connection, and fails only if ctx is done. conn may wrap the socket, for example with TLS.
func (l *Limiter) Admit(ctx context.Context, conn, socket net.Conn, from netip.Addr) (*Conn, error) {
	c := &Conn{Conn: conn, socket: socket, limiter: l, awaitsRequest: true}
	for !l.tryAdmit(c, from) {
		if l.mustPace() {
			if err := l.churn.Wait(ctx); err != nil {
				return nil, err
			}
		}
		l.displace()
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-l.closed:
		case <-time.After(retryInterval):
		}
	}
	return c, nil
}

// mustPace reports whether displacements must be slowed down. That delays every new connection, so it happens only if
// they would take CPU time from requests, and never because a few addresses exceed their own limits.
func (l *Limiter) mustPace() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	hasNoSlots := l.all.used >= l.all.capacity || l.mustNotGrowLocked()
	return hasNoSlots && l.cfg.Busy()
}

func (l *Limiter) tryAdmit(c *Conn, from netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isFullLocked() {
		select {
		case <-l.closed: // This signal is out of date.
		default:
		}
		return false
	}
	c.address = l.byAddress[from]
	if c.address == nil {
		c.address = &address{pool: pool{capacity: l.cfg.MaxPerAddress}, ip: from, head: make(chan struct{}, 1)}
		l.byAddress[from] = c.address
	}
	c.address.open++
	l.open[c] = struct{}{}
	l.cfg.OnCount(len(l.open))
	if !l.assignSlotLocked(c, l.mayEvict) {
		c.since, c.overflowEntry = time.Now(), l.overflow.PushBack(c)
	}
	return true
}

// isFullLocked reports whether another connection would exceed the file descriptors or the memory that clients may use.
func (l *Limiter) isFullLocked() bool {
	if l.mustNotGrowLocked() {
		return len(l.open) >= l.all.used+l.cfg.Reserve
	}
	return len(l.open) >= l.cfg.Max+l.cfg.Reserve
}

// minSlots is the number of slots that remain while memory is low, so that a large registry does not stop all lookups.
func (l *Limiter) minSlots() int { return l.cfg.Max / 32 }

func (l *Limiter) mustNotGrowLocked() bool {
	return l.all.used >= l.minSlots() && l.cfg.MemoryLow(len(l.open))
}

// MemoryLow calls Config.MemoryLow with the current number of connections.
func (l *Limiter) MemoryLow() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cfg.MemoryLow(len(l.open))
}

// displace ends the oldest overflow connection that has had the time to send its request, if there is one.
func (l *Limiter) displace() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isFullLocked() {
		return
	}
	for e := l.overflow.Front(); e != nil; e = e.Next() {
		c := e.Value.(*Conn)
		switch {
		case c.stopWaiting != nil:
			c.stopWaiting()
		case c.reading && c.isRequestOverdueLocked():
			c.interruptLocked()
			l.cfg.OnEvict(c.shortage)
		default:
			continue
		}
		c.leaveOverflowLocked()
		return
	}
}

// evictionPolicy decides whether a connection that has been idle for the given time is evicted.
type evictionPolicy func(idle time.Duration) bool

func evictAny(time.Duration) bool { return true }

// mayEvict is the policy for a request that can still wait.
func (l *Limiter) mayEvict(idle time.Duration) bool {
	return idle >= dormantAfter || idle >= l.cfg.MinIdle && l.churn.Allow()
}

// assignSlotLocked gives a connection a slot, for which it may evict an idle one. If it fails, it sets the
// connection's shortage.
func (l *Limiter) assignSlotLocked(c *Conn, mayEvict evictionPolicy) bool {
	var full *pool
	shortage := Connections
	switch {
	case c.address.used >= c.address.capacity:
		full = &c.address.pool
	case l.all.used >= l.all.capacity:
		full = &l.all
	case l.mustNotGrowLocked():
		full, shortage = &l.all, Memory
	}
	if full != nil && !l.evictLocked(full, mayEvict) {
		c.shortage = shortage
		return false
	}
	c.leaveOverflowLocked()
	c.hasSlot.Store(true)
	c.shortage, c.interrupted = "", false
	c.address.used++
	l.all.used++
	return true
}

// evictLocked frees the slot of the connection in p that has been idle longest, if the policy allows that.
func (l *Limiter) evictLocked(p *pool, mayEvict evictionPolicy) bool {
	for p.idle.Len() > 0 {
		c := p.idle.Front().Value.(*Conn)
		if tcp.HasInput(c.socket) { // Its next request has arrived.
			c.leaveIdleLocked()
			continue
		}
		if !mayEvict(time.Since(c.since)) {
			return false
		}
		c.releaseSlotLocked()
		c.interruptLocked()
		l.cfg.OnEvict("")
		return true
	}
	return false
}

// Shed closes an eighth of the consumers' connections to free memory, beginning with those that are idle.
func (l *Limiter) Shed() {
	for _, c := range l.chooseToShed() {
		_ = c.socket.Close() // The goroutine that serves the connection then releases its slot.
	}
}

// chooseToShed evicts idle connections, and returns the busy ones that must be closed too.
func (l *Limiter) chooseToShed() (busy []*Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	excess := min(l.all.used-l.minSlots(), l.all.used/8+1)
	for excess > 0 && l.evictLocked(&l.all, evictAny) {
		excess--
	}
	for c := range l.open {
		if len(busy) >= excess {
			break
		}
		if c.HasSlot() && c.servesConsumer.Load() {
			busy = append(busy, c)
			l.cfg.OnEvict(Memory)
		}
	}
	return busy
}

// Active returns the number of slots whose connections are not idle, in total and for the busiest address.
func (l *Limiter) Active() (total, busiest int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range l.byAddress {
		busiest = max(busiest, a.used-a.idle.Len())
	}
	return l.all.used - l.all.idle.Len(), busiest
}

// Waiting returns the number of requests that wait for a slot.
func (l *Limiter) Waiting() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.waiting
}
