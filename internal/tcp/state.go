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

// StateOf returns the state of a connection.
func StateOf(c net.Conn) State {
	if conn, ok := c.(*net.TCPConn); ok {
		return readState(conn)
	}
	return State{RTO: defaultRTO}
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
