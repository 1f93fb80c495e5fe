package memnet

import (
	"bytes"
	"cmp"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/internal/tcp"
)

// minRTO is Linux's shortest retransmission timeout.
const minRTO = 200 * time.Millisecond

// endpoint is one side of a connection.
type endpoint struct {
	host    *Host
	address netip.AddrPort
	timeout time.Duration // timeout is how long it waits for another side that is cut off.
}

// keepAliveTimeout returns when keepalive gives up. The defaults are those of package net.
func keepAliveTimeout(c net.KeepAliveConfig) time.Duration {
	return cmp.Or(c.Idle, 15*time.Second) + time.Duration(cmp.Or(c.Count, 9))*cmp.Or(c.Interval, 15*time.Second)
}

// conn is one side of a TCP connection.
type conn struct {
	endpoint
	peer    *conn
	flow    flow
	changed *sync.Cond // changed wakes the readers.

	input, output  bytes.Buffer // output has not reached the other side yet.
	written, acked uint64
	sending        bool // A call of deliver is scheduled.
	closed         bool
	writeClosed    bool  // The end of the stream follows output.
	eof            bool  // The end of the stream follows input.
	failure        error // The connection was reset or has timed out.

	readDeadline, writeDeadline time.Time
	wake                        *time.Timer // wake fires at readDeadline.
	giveUp                      *time.Timer // giveUp is set while the other side is cut off.
}

var _ tcp.Conn = (*conn)(nil)

// connectLocked returns both sides of a connection from a to b.
func connectLocked(a, b endpoint) (*conn, *conn) {
	mu := &a.host.network.mu
	first, second := &conn{endpoint: a, changed: sync.NewCond(mu)}, &conn{endpoint: b, changed: sync.NewCond(mu)}
	first.peer, second.peer = second, first
	first.flow = flow{a.host, b.host, b.address.Port()}
	second.flow = first.flow
	a.host.conns[first], b.host.conns[second] = struct{}{}, struct{}{}
	return first, second
}

// locked runs fn with the network's mutex, and wakes the readers afterwards.
func (c *conn) locked(fn func()) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	fn()
	c.changed.Broadcast()
}

func (c *conn) opError(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

func hasPassed(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

func (c *conn) Read(b []byte) (int, error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	for {
		switch {
		case c.closed:
			return 0, c.opError("read", net.ErrClosed)
		case hasPassed(c.readDeadline):
			return 0, c.opError("read", os.ErrDeadlineExceeded)
		case c.input.Len() > 0 || len(b) == 0:
			return c.input.Read(b)
		case c.eof:
			return 0, io.EOF
		case c.failure != nil:
			return 0, c.opError("read", c.failure)
		}
		c.changed.Wait()
	}
}

func (c *conn) Write(b []byte) (int, error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	switch {
	case c.closed:
		return 0, c.opError("write", net.ErrClosed)
	case hasPassed(c.writeDeadline):
		return 0, c.opError("write", os.ErrDeadlineExceeded)
	case c.failure != nil || c.writeClosed:
		return 0, c.opError("write", cmp.Or[error](c.failure, syscall.EPIPE))
	}
	c.written += uint64(len(b))
	c.sendLocked()
	return c.output.Write(b)
}

// sendLocked schedules the delivery of the output.
func (c *conn) sendLocked() {
	if !c.sending {
		c.sending = true
		time.AfterFunc(c.host.network.latencyLocked(c.host, c.peer.host), func() { c.peer.locked(c.deliverLocked) })
	}
}

// deliverLocked moves the output to the other side. If that is cut off, the output waits for reviewPathLocked.
func (c *conn) deliverLocked() {
	c.sending = false
	peer := c.peer
	if !c.host.network.passesLocked(c.flow) {
		return
	}
	switch {
	case c.failure != nil:
		peer.failLocked(syscall.ECONNRESET)
	case peer.closed && c.output.Len() > 0:
		c.failLocked(syscall.ECONNRESET)
	default:
		_, _ = c.output.WriteTo(&peer.input) // A bytes.Buffer does not fail.
		c.acked, peer.eof = c.written, c.writeClosed
	}
	if c.closed {
		delete(c.host.conns, c)
	}
}

func (c *conn) failLocked(errno syscall.Errno) {
	c.failure = cmp.Or[error](c.failure, errno)
	c.changed.Broadcast()
}

// reviewPathLocked must be called when the other side may have been cut off or become reachable.
func (c *conn) reviewPathLocked() {
	reachable := c.host.network.passesLocked(c.flow)
	switch {
	case !reachable && c.giveUp == nil:
		c.giveUp = time.AfterFunc(c.timeout, func() { c.locked(func() { c.failLocked(syscall.ETIMEDOUT) }) })
	case reachable && c.giveUp != nil:
		c.giveUp.Stop()
		c.giveUp = nil
		c.sendLocked()
	}
}

// CloseWrite ends the stream to the other side.
func (c *conn) CloseWrite() error {
	c.locked(func() {
		c.writeClosed = true
		c.sendLocked()
	})
	return nil
}

func (c *conn) Close() (err error) {
	c.locked(func() {
		if c.closed {
			err = c.opError("close", net.ErrClosed)
		}
		c.closeLocked()
	})
	return err
}

func (c *conn) closeLocked() {
	c.closed, c.writeClosed = true, true
	c.sendLocked()
	c.changed.Broadcast()
}

func (c *conn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(c.address) }

func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.address) }

func (c *conn) SetDeadline(t time.Time) error {
	return cmp.Or(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.locked(func() { c.writeDeadline = t })
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.locked(func() {
		if c.wake != nil {
			c.wake.Stop()
		}
		c.readDeadline, c.wake = t, nil
		if wait := time.Until(t); wait > 0 {
			c.wake = time.AfterFunc(wait, func() { c.locked(func() {}) })
		}
	})
	return nil
}

// SetUserTimeout implements tcp.Conn. As in Linux, it replaces the limit of keepalive.
func (c *conn) SetUserTimeout(timeout time.Duration) error {
	c.locked(func() { c.timeout = timeout })
	return nil
}

// State implements tcp.Conn.
func (c *conn) State() tcp.State {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	return tcp.State{
		Closed: c.closed || c.eof || c.failure != nil, Unacknowledged: c.acked < c.written,
		BytesWritten: c.written, BytesAcked: c.acked,
		RTO: minRTO + 2*c.host.network.latencyLocked(c.host, c.peer.host),
	}
}
