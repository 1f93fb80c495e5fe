package load

import (
	"errors"
	"net"
	"syscall"
)

// shrinkBuffers is a net.Dialer.Control after which a server's writes block early if the client does not read. Linux
// derives the size of a send buffer from the segment size, which would give each connection megabytes on loopback.
func shrinkBuffers(_, _ string, raw syscall.RawConn) error {
	const segmentSize, receiveBuffer = 1460, 4096
	var setErr error
	err := raw.Control(func(fd uintptr) {
		setErr = errors.Join(
			syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, segmentSize),
			syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, receiveBuffer),
		)
	})
	return errors.Join(err, setErr)
}

// reset closes a TCP connection without TIME_WAIT, in which clients that keep reconnecting would run out of ports.
func reset(conn net.Conn) {
	_ = conn.(*net.TCPConn).SetLinger(0)
	_ = conn.Close()
}

// isSilent reports whether a TCP connection is open and has nothing to read. It does not block.
func isSilent(conn net.Conn) bool {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return false
	}
	var peekErr error
	err = raw.Control(func(fd uintptr) {
		_, _, peekErr = syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	})
	return err == nil && errors.Is(peekErr, syscall.EAGAIN)
}
