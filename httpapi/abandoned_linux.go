package httpapi

import (
	"net"

	"golang.org/x/sys/unix"
)

// isClosedByClient reports whether the client has closed at least its sending side, even if data is still unread.
func isClosedByClient(conn *net.TCPConn) (closed bool) {
	raw, err := conn.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
			closed = err == nil && info.State != unix.BPF_TCP_ESTABLISHED // Package unix has only the BPF name.
		})
	}
	return closed || err != nil // These calls fail only if the server has closed the connection.
}
