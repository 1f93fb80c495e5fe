package tcp

import (
	"errors"
	"net"
	"syscall"
	"time"
)

func setUserTimeout(conn *net.TCPConn, d time.Duration) error {
	const userTimeout = 0x12 // TCP_USER_TIMEOUT of linux/tcp.h, which package syscall lacks
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) {
		failed = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, userTimeout, int(d.Milliseconds()))
	})
	return errors.Join(err, failed)
}
