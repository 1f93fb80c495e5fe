//go:build !linux

package tcp

import "net"

func readState(*net.TCPConn) State { return State{RTO: defaultRTO} }
