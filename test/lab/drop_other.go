//go:build !linux

package lab

import (
	"errors"
	"net"
)

// DropPackets needs Linux.
func DropPackets(*net.TCPListener) error { return errors.ErrUnsupported }
