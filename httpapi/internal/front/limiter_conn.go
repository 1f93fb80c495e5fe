package front

import (
	"cmp"
	"container/list"
	"context"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/internal/tcp"
)

// limitedConn is a connection that a limiter accounts for until it is closed. Only the goroutine that serves it may
// call SetState and AwaitSlot.
type limitedConn struct {
	net.Conn
	limiter *limiter
	socket  net.Conn

	awaitsRequest   bool        // awaitsRequest is true until the headers of a request have arrived.
	betweenRequests bool        // betweenRequests is true from a response until the next Read returns.
	servesConsumer  atomic.Bool // servesConsumer is true from AwaitSlot until the response is complete.
	requiresAcks    atomic.Bool // requiresAcks is true while Exchange.RequireAcks applies.
	hasSlot         atomic.Bool // hasSlot changes only while limiter.mu is held.

	// The remaining fields are guarded by limiter.mu.
	address       *address
	shortage      Shortage  // shortage says why the connection has no slot.
	since         time.Time // since is when the connection became idle, or an overflow connection.
	isHeld        bool      // isHeld is true from BeginHold until EndHold.
	reading       bool      // reading is true while an idle or overflow connection is in Read.
	interrupted   bool      // interrupted is true once the connection may not wait for a request any more.
	stopWaiting   func()    // stopWaiting ends the wait for a slot, if there is one.
	idleEntries   [2]*list.Element
	overflowEntry *list.Element
}

// SetState must be called from http.Server.ConnState. A connection counts as idle only once it blocks in Read, because
// a pipelined request may already be buffered.
func (c *limitedConn) SetState(state http.ConnState) {
	switch state {
	case http.StateIdle:
		c.awaitsRequest, c.betweenRequests = true, true
		c.servesConsumer.Store(false)
	case http.StateActive:
		c.awaitsRequest, c.betweenRequests = false, false
	}
}

// HasSlot reports whether the connection may serve consumers, and stay open after its response.
func (c *limitedConn) HasSlot() bool { return c.hasSlot.Load() }

// HoldShortage returns why a request could not be held now even with a slot, or "" if it could.
func (c *limitedConn) HoldShortage() Shortage {
	c.limiter.mu.Lock()
	defer c.limiter.mu.Unlock()
	return c.limiter.holdShortageLocked(c.address)
}

// BeginHold counts the current request as held. It returns what was lacking, or "" if it succeeds.
func (c *limitedConn) BeginHold() Shortage {
	l := c.limiter
	l.mu.Lock()
	defer l.mu.Unlock()
	if !c.HasSlot() { // Not even an operator may keep a connection beyond the limit.
		return cmp.Or(c.shortage, Connections)
	}
	if shortage := l.holdShortageLocked(c.address); shortage != "" {
		return shortage
	}
	c.isHeld = true
	c.address.held++
	l.all.held++
	return ""
}

// EndHold undoes BeginHold.
func (c *limitedConn) EndHold() {
	c.limiter.mu.Lock()
	defer c.limiter.mu.Unlock()
	c.endHoldLocked()
}

func (c *limitedConn) endHoldLocked() {
	if c.isHeld {
		c.isHeld = false
		c.address.held--
		c.limiter.all.held--
	}
}

// AwaitSlot must be called before a consumer's request is served. If the connection has no slot, it waits for one
// until the timeout, until ctx is done or until it is displaced. It returns what was lacking, or "" if it succeeds.
func (c *limitedConn) AwaitSlot(ctx context.Context, timeout time.Duration) Shortage {
	c.servesConsumer.Store(true)
	if c.HasSlot() {
		return ""
	}
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	l := c.limiter
	l.mu.Lock()
	l.waiting++
	c.stopWaiting = cancel
	if c.overflowEntry == nil { // The connection was evicted just as this request arrived.
		c.overflowEntry = l.overflow.PushBack(c)
	}
	l.mu.Unlock()

	assigned := c.pollForSlot(waiting)

	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting--
	c.leaveOverflowLocked()
	if !assigned && ctx.Err() == nil {
		// The request has waited, so it may now evict a client that has been idle only briefly.
		l.assignSlotLocked(c, evictAny)
	}
	return c.shortage
}

// pollForSlot tries to get a slot until ctx is done. The requests of one address do so in the order of their arrival.
func (c *limitedConn) pollForSlot(ctx context.Context) bool {
	select {
	case c.address.head <- struct{}{}:
		defer func() { <-c.address.head }()
	case <-ctx.Done():
		return false
	}
	l := c.limiter
	for {
		l.mu.Lock()
		assigned := l.assignSlotLocked(c, l.mayEvict)
		l.mu.Unlock()
		if assigned {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(retryInterval):
		}
	}
}

// Read lets the limiter interrupt an idle connection, and an overflow connection whose request has not arrived.
func (c *limitedConn) Read(b []byte) (int, error) {
	isIdle := c.awaitsRequest && c.betweenRequests
	isPendingOverflow := c.awaitsRequest && !c.HasSlot()
	if !isIdle && !isPendingOverflow {
		return c.Conn.Read(b)
	}
	if !c.beginRead() {
		return 0, os.ErrDeadlineExceeded
	}
	defer c.endRead()
	return c.Conn.Read(b)
}

func (c *limitedConn) beginRead() bool {
	l := c.limiter
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.interrupted {
		return false
	}
	c.reading = true
	if c.HasSlot() {
		c.since = time.Now()
		c.idleEntries = [2]*list.Element{c.address.idle.PushBack(c), l.all.idle.PushBack(c)}
	}
	return true
}

func (c *limitedConn) endRead() {
	c.limiter.mu.Lock()
	defer c.limiter.mu.Unlock()
	c.reading, c.betweenRequests = false, false
	c.leaveIdleLocked()
}

// Close releases the slot and closes the connection. It is safe to call more than once.
func (c *limitedConn) Close() error {
	err := c.Conn.Close()
	l := c.limiter
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, isOpen := l.open[c]; !isOpen {
		return err
	}
	c.releaseSlotLocked()
	c.leaveOverflowLocked()
	delete(l.open, c)
	c.address.open--
	if c.address.open == 0 {
		delete(l.byAddress, c.address.ip)
	}
	l.cfg.OnCount(len(l.open))
	select {
	case l.closed <- struct{}{}:
	default:
	}
	return err
}

// isRequestOverdueLocked reports whether an overflow connection has had enough time to send its request. Silence in the
// kernel's backlog counts, so that silent connections cannot hold up those behind them.
func (c *limitedConn) isRequestOverdueLocked() bool {
	return max(time.Since(c.since), tcp.SilentFor(c.socket)) >= requestGrace && !tcp.HasInput(c.socket)
}

// interruptLocked ends the Read in progress. It does not close the connection, so that a request that has just been
// read still gets its response.
func (c *limitedConn) interruptLocked() {
	c.interrupted = true
	_ = c.SetReadDeadline(time.Unix(1, 0)) // This fails only if the connection is already closed.
}

func (c *limitedConn) releaseSlotLocked() {
	if c.HasSlot() {
		c.leaveIdleLocked()
		c.endHoldLocked()
		c.hasSlot.Store(false)
		c.address.used--
		c.limiter.all.used--
	}
}

func (c *limitedConn) leaveIdleLocked() {
	if c.idleEntries[0] != nil {
		c.address.idle.Remove(c.idleEntries[0])
		c.limiter.all.idle.Remove(c.idleEntries[1])
		c.idleEntries = [2]*list.Element{}
	}
}

func (c *limitedConn) leaveOverflowLocked() {
	if c.overflowEntry != nil {
		c.limiter.overflow.Remove(c.overflowEntry)
		c.overflowEntry = nil
	}
}
