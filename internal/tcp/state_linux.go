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

// silentFor returns 0 if the connection is closed.
func silentFor(conn *net.TCPConn) (d time.Duration) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				d = time.Duration(info.Last_data_recv) * time.Millisecond
			}
		})
	}
	return d
}
