//go:build !linux

package tcp

import (
	"net"
	"time"
)

func readState(*net.TCPConn) State { return State{RTO: defaultRTO} }

func unreadBytes(*net.TCPConn) uint32 { return 0 }

func silentFor(*net.TCPConn) time.Duration { return 0 }

func unresponsiveFor(*net.TCPConn) time.Duration { return 0 }
