package supervisor

import (
	"errors"
	"net"
	"slices"
	"strconv"
)

// Loopback is the address on which everything listens.
const Loopback = "127.0.0.1"

// ErrNoPorts: no free block of ports was found.
var ErrNoPorts = errors.New("no free ports")

// PeerPorts are the ports of one lookupd.
type PeerPorts struct{ TCP, HTTP, Peer, Gossip int }

// PortFree reports whether nobody listens on port, with TCP or UDP.
func PortFree(port int) bool {
	address := Address(port)
	tcp, err := net.Listen("tcp", address)
	if err != nil {
		return false
	}
	defer tcp.Close()
	udp, err := net.ListenPacket("udp", address)
	if err != nil {
		return false
	}
	return udp.Close() == nil
}

// PortsFree reports whether all ports are free.
func PortsFree(ports ...int) bool {
	return !slices.ContainsFunc(ports, func(port int) bool { return !PortFree(port) })
}

// Address returns the loopback address with port.
func Address(port int) string { return hostPort(Loopback, port) }

func hostPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }
