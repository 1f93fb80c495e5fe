//go:build !linux

package httpapi

import "net"

// isClosedByClient is implemented only for Linux. Elsewhere, requireClient relies on what net/http has noticed.
func isClosedByClient(*net.TCPConn) bool { return false }
