package lab

import (
	"errors"
	"net"

	"golang.org/x/sys/unix"
)

// DropPackets makes the kernel drop every packet for a listener, so that a dial gets no response, as from a host that
// is off. Unlike a Rule, it needs neither root nor a network of its own. Accepted connections are not affected.
//
// The listener must not use Multipath TCP, which is Go's default but supports no packet filter.
func DropPackets(listener *net.TCPListener) error {
	raw, err := listener.SyscallConn()
	if err != nil {
		return err
	}
	dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: 0}}
	var attachErr error
	err = raw.Control(func(fd uintptr) {
		attachErr = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll)
	})
	return errors.Join(err, attachErr)
}
