//go:build !linux

package tcp

import (
	"net"
	"time"
)

// setUserTimeout does nothing: keep-alive and deadlines must do.
func setUserTimeout(*net.TCPConn, time.Duration) error { return nil }
