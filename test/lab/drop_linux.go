package lab

import (
	"errors"
	"net"

	"golang.org/x/sys/unix"
)

// DropPackets makes the kernel drop every packet for a listener, so that a dial gets no response, as from a host that
// is off. Unlike a Rule, it needs neither root nor a network of its own. Accepted connections are not affected.
//
// The listener must use IPv4, and not Multipath TCP, which is Go's default but does not support IP_MINTTL.
func DropPackets(listener *net.TCPListener) error {
	raw, err := listener.SyscallConn()
	if err != nil {
		return err
	}
	var optionErr error
	err = raw.Control(func(fd uintptr) {
		// Packets arrive with a lower TTL. Unlike a socket filter, this option needs no privileges.
		optionErr = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MINTTL, 255)
	})
	return errors.Join(err, optionErr)
}
