package tcp

import (
	"math"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

func readState(conn *net.TCPConn) State {
	state := State{RTO: defaultRTO}
	raw, err := conn.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			// The queue is read first, so that bytes that are acknowledged between the two calls are not missed.
			queued, err := unix.IoctlGetUint32(int(fd), unix.SIOCOUTQ)
			if err != nil {
				queued = math.MaxUint32
			}
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				state = State{
					Closed:         info.State != unix.BPF_TCP_ESTABLISHED, // Package unix has only the BPF name.
					Unacknowledged: info.Unacked > 0,
					BytesWritten:   info.Bytes_acked + uint64(queued),
					BytesAcked:     info.Bytes_acked,
					RTO:            time.Duration(info.Rto) * time.Microsecond,
				}
			}
		})
	}
	state.Closed = state.Closed || err != nil // These calls fail only if this side has closed the connection.
	return state
}

// unreadBytes returns 0 if the connection is closed.
func unreadBytes(conn *net.TCPConn) (n uint32) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { n, _ = unix.IoctlGetUint32(int(fd), unix.SIOCINQ) })
	}
	return n
}

// readInfo returns the zero value if the connection is closed.
func readInfo(conn *net.TCPConn) (info unix.TCPInfo) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			if read, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				info = *read
			}
		})
	}
	return info
}

func silentFor(conn *net.TCPConn) time.Duration {
	return time.Duration(readInfo(conn).Last_data_recv) * time.Millisecond
}

func unresponsiveFor(conn *net.TCPConn) time.Duration {
	info := readInfo(conn)
	// A receiver whose buffer is full may discard data, but still responds to each retransmission. Both fields are
	// the milliseconds since the event.
	sentSinceLastAck := info.Last_data_sent < info.Last_ack_recv
	ignoresData := info.Unacked > 0 && sentSinceLastAck
	// The kernel sends probes while it cannot send data. They can be two minutes apart, so one may be lost.
	ignoresProbes := info.Probes > 1
	if ignoresData || ignoresProbes {
		return time.Duration(info.Last_ack_recv) * time.Millisecond
	}
	return 0
}
