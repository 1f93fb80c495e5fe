package front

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

// The limiter limits connections, in total and per client IP address.
//
// A connection needs a slot to serve consumers. Clients keep connections open that they rarely use: go-nsq does so for
// 90 s after each poll. At a limit, the connection that has been idle longest is therefore evicted.
//
// If none is idle, the new connection is still accepted, because only its request shows whether it comes from an
// nsqd, a probe or an operator. Such an overflow connection serves one of those requests at once, whereas a consumer's
// request waits for a slot. Overflow connections may use a small reserve and the capacity that no slot is using. Once
// that is full too, the oldest one is displaced.
//
// A held request keeps its slot for minutes, and cannot be evicted. Each limit therefore has slots that held requests
// cannot take: those above MaxHeld in total, half of MaxPerAddress for an address, and Reserve while memory is low.

// Shortage names the resource whose lack keeps a request from being served or held.
type Shortage string

// These values are also used as metric labels.
const (
	Memory      Shortage = "memory"
	Connections Shortage = "connections"
	CPU         Shortage = "overload"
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

// limiter assigns slots to connections. It is safe for concurrent use.
type limiter struct {
	cfg    Config
	busy   func() bool // busy reports whether requests are waiting for CPU time.
	churn  *rate.Limiter
	closed chan struct{} // closed tells Admit that a connection has been closed.

	mu        sync.Mutex
	open      map[*limitedConn]struct{} // open has every connection until it is closed, with or without a slot.
	all       pool
	waiting   int // waiting counts the requests in AwaitSlot.
	byAddress map[netip.Addr]*address
	overflow  list.List // overflow holds the *limitedConn values that can be displaced, with the oldest at the front.
}

// pool is a set of slots that share one limit.
type pool struct {
	used int
	held int       // held counts the used slots whose requests are held.
	idle list.List // idle holds *limitedConn values, with the longest idle at the front.
}

// address is the state of one client IP address.
type address struct {
	pool
	ip   netip.Addr
	open int
	// head is a semaphore for the first of the requests that wait for a slot. Only that one checks for a free slot.
	head chan struct{}
}

// newLimiter returns a limiter with no connections.
func newLimiter(cfg Config, busy func() bool) *limiter {
	return &limiter{
		cfg: cfg, busy: busy, churn: rate.NewLimiter(churnRate, max(1, cfg.Reserve)), closed: make(chan struct{}, 1),
		open: map[*limitedConn]struct{}{}, byAddress: map[netip.Addr]*address{},
	}
}

// Admit accounts for a new connection, and gives it a slot if there is one. It blocks while there is no capacity even
// for an overflow connection, and fails only if ctx is done. conn may wrap the socket, for example with TLS.
func (l *limiter) Admit(ctx context.Context, conn, socket net.Conn, from netip.Addr) (*limitedConn, error) {
	c := &limitedConn{Conn: conn, socket: socket, limiter: l, awaitsRequest: true}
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
func (l *limiter) mustPace() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	hasNoSlots := l.all.used >= l.cfg.Max || l.mustNotGrowLocked()
	return hasNoSlots && l.busy()
}

func (l *limiter) tryAdmit(c *limitedConn, from netip.Addr) bool {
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
		c.address = &address{ip: from, head: make(chan struct{}, 1)}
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
func (l *limiter) isFullLocked() bool {
	if l.mustNotGrowLocked() {
		return len(l.open) >= l.all.used+l.cfg.Reserve
	}
	return len(l.open) >= l.cfg.Max+l.cfg.Reserve
}

// minSlots is the number of slots that remain while memory is low, so that a large registry does not stop all lookups.
func (l *limiter) minSlots() int { return l.cfg.Max / 32 }

// lowMemoryCapacityLocked returns the number of slots that may be used even while memory is low.
func (l *limiter) lowMemoryCapacityLocked() int {
	if l.all.held == 0 {
		return l.minSlots()
	}
	return max(l.minSlots(), l.all.held+l.cfg.Reserve)
}

// capacityLocked returns the number of slots that an address may use.
func (l *limiter) capacityLocked(a *address) int {
	reserve := max(1, l.cfg.MaxPerAddress/2)
	return max(l.cfg.MaxPerAddress, a.held+reserve)
}

// holdShortageLocked returns why an address may not have another request held, or "" if it may.
func (l *limiter) holdShortageLocked(a *address) Shortage {
	takesReserve := l.all.used-l.all.held <= l.cfg.Reserve
	switch {
	case l.all.held >= l.cfg.MaxHeld, a.held >= l.cfg.MaxPerAddress:
		return Connections
	case takesReserve && l.all.held >= l.minSlots() && l.cfg.MemoryLow(len(l.open)):
		return Memory
	}
	return ""
}

func (l *limiter) mustNotGrowLocked() bool {
	return l.all.used >= l.lowMemoryCapacityLocked() && l.cfg.MemoryLow(len(l.open))
}

// MemoryLow calls Config.MemoryLow with the current number of connections.
func (l *limiter) MemoryLow() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cfg.MemoryLow(len(l.open))
}

// displace ends the oldest overflow connection that has had the time to send its request, if there is one.
func (l *limiter) displace() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isFullLocked() {
		return
	}
	for e := l.overflow.Front(); e != nil; e = e.Next() {
		c := e.Value.(*limitedConn)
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
func (l *limiter) mayEvict(idle time.Duration) bool {
	return idle >= dormantAfter || idle >= l.cfg.MinIdle && l.churn.Allow()
}

// assignSlotLocked gives a connection a slot, for which it may evict an idle one. If it fails, it sets the
// connection's shortage.
func (l *limiter) assignSlotLocked(c *limitedConn, mayEvict evictionPolicy) bool {
	var full *pool
	shortage := Connections
	switch {
	case c.address.used >= l.capacityLocked(c.address):
		full = &c.address.pool
	case l.all.used >= l.cfg.Max:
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
func (l *limiter) evictLocked(p *pool, mayEvict evictionPolicy) bool {
	for p.idle.Len() > 0 {
		c := p.idle.Front().Value.(*limitedConn)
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
func (l *limiter) Shed() {
	for _, c := range l.chooseToShed() {
		_ = c.socket.Close() // The goroutine that serves the connection then releases its slot.
	}
}

// chooseToShed evicts idle connections, and returns the busy ones that must be closed too. It spares the
// slots that remain while memory is low.
func (l *limiter) chooseToShed() (busy []*limitedConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	quota := l.all.used/8 + 1
	excessOrdinary, excessHeld := l.all.used-l.lowMemoryCapacityLocked(), l.all.held-l.minSlots()
	for quota > 0 && excessOrdinary > 0 && l.evictLocked(&l.all, evictAny) {
		quota--
		excessOrdinary--
	}
	for c := range l.open {
		if len(busy) >= quota {
			break
		}
		excess := &excessOrdinary
		if c.isHeld {
			excess = &excessHeld
		}
		if *excess > 0 && c.HasSlot() && c.servesConsumer.Load() {
			*excess--
			busy = append(busy, c)
			l.cfg.OnEvict(Memory)
		}
	}
	return busy
}

// SocketsThatRequireAcks returns the sockets of the open connections to which Exchange.RequireAcks applies.
func (l *limiter) SocketsThatRequireAcks() []net.Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	sockets := make([]net.Conn, 0, l.all.held)
	for c := range l.open {
		if c.requiresAcks.Load() {
			sockets = append(sockets, c.socket)
		}
	}
	return sockets
}

// Active returns the number of slots whose connections are not idle, in total and for the busiest address. An
// address that uses its reserve counts as being at its limit.
func (l *limiter) Active() (total, busiest int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range l.byAddress {
		busiest = max(busiest, a.used-a.idle.Len())
	}
	return l.all.used - l.all.idle.Len(), min(busiest, l.cfg.MaxPerAddress)
}

// Waiting returns the number of requests that wait for a slot.
func (l *limiter) Waiting() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.waiting
}
