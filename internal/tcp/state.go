// Package tcp reads and sets what package net has no words for.
package tcp

import (
	"net"
	"time"
)

// defaultRTO is assumed where the kernel does not report its retransmission timeout.
const defaultRTO = 250 * time.Millisecond

// State is what the kernel knows about a connection. Only Linux reports it. Elsewhere every connection appears to be
// open and idle.
type State struct {
	// Closed is set if the other side has closed at least its sending side, even if data is still unread.
	Closed bool
	// Unacknowledged is set while the other side has not acknowledged all data that was sent.
	Unacknowledged bool
	// BytesWritten counts what this side has written, and BytesAcked what the other side has acknowledged of that.
	// BytesWritten can be too high while acknowledgements arrive.
	BytesWritten, BytesAcked uint64
	// RTO is the retransmission timeout, which exceeds a round trip.
	RTO time.Duration
}

// Conn is a TCP connection that is not the kernel's, and knows about itself what this package would ask the kernel.
type Conn interface {
	net.Conn
	State() State
	SetUserTimeout(time.Duration) error
}

// StateOf returns the state of a connection.
func StateOf(c net.Conn) State {
	switch conn := c.(type) {
	case *net.TCPConn:
		return readState(conn)
	case Conn:
		return conn.State()
	}
	return State{RTO: defaultRTO}
}

// SetUserTimeout ends a connection whose sent data stays unacknowledged for d, or whose other side reads nothing for as
// long while data waits for it. Keepalive alone does not while data is under way.
func SetUserTimeout(c net.Conn, d time.Duration) error {
	switch conn := c.(type) {
	case *net.TCPConn:
		return setUserTimeout(conn, d)
	case Conn:
		return conn.SetUserTimeout(d)
	}
	return nil
}

// HasInput reports whether data has arrived that has not been read yet. Only Linux reports it.
func HasInput(c net.Conn) bool {
	conn, ok := c.(*net.TCPConn)
	return ok && unreadBytes(conn) > 0
}

// SilentFor returns the time since data last arrived, or since the handshake if none has. Only Linux reports it.
func SilentFor(c net.Conn) time.Duration {
	if conn, ok := c.(*net.TCPConn); ok {
		return silentFor(conn)
	}
	return 0
}

// UnresponsiveFor returns the time since the other side's last acknowledgement if it owes one, and otherwise 0. A
// receiver that has stopped reading owes none, as long as it responds to the kernel's probes. Only Linux reports it.
func UnresponsiveFor(c net.Conn) time.Duration {
	if conn, ok := c.(*net.TCPConn); ok {
		return unresponsiveFor(conn)
	}
	return 0
}
