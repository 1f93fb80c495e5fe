//go:build !linux

package nsqconn

import "net"

// unacknowledgedBytes returns 0, so an upload counts as delivered once the kernel has taken it.
func unacknowledgedBytes(net.Conn) int64 { return 0 }

// writeNonblocking writes nothing, so all bytes are left to a blocking write.
func writeNonblocking(net.Conn, []byte) int { return 0 }
