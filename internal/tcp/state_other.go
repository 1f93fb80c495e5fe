//go:build !linux

package tcp

import "net"

func readState(*net.TCPConn) State { return State{RTO: defaultRTO} }

func unreadBytes(*net.TCPConn) uint32 { return 0 }
