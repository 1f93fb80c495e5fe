package nsqconn

import (
	"net"
	"syscall"
	"unsafe"
)

// unacknowledgedBytes returns the length of the socket's send queue, or 0 if that is unknown. See SIOCOUTQ in tcp(7).
// It does not use golang.org/x/sys, because the module adds no dependency to a program that uses go-nsq.
func unacknowledgedBytes(conn net.Conn) int64 {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return 0
	}
	var length int32 // This stays 0 if either call fails.
	_ = raw.Control(func(fd uintptr) {
		_, _, _ = syscall.Syscall(syscall.SYS_IOCTL, fd, syscall.TIOCOUTQ, uintptr(unsafe.Pointer(&length)))
	})
	return int64(length)
}

// writeNonblocking returns how many bytes of p the kernel has taken at once. It reports no error, because a blocking
// write of the rest does.
func writeNonblocking(conn net.Conn, p []byte) (written int) {
	tcp, isTCP := conn.(*net.TCPConn)
	if !isTCP {
		return 0
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Write(func(fd uintptr) (isDone bool) {
		written, _ = syscall.Write(int(fd), p)
		return true
	})
	return max(written, 0)
}
