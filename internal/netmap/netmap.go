// Package netmap validates the addresses that operators assign to nsqds in other networks. The server and lookupctl
// share it, so that a dry run rejects the same input as the real request.
package netmap

import (
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"

	"github.com/lookupd/lookupd/internal/values"
	"github.com/lookupd/lookupd/registry"
)

var startsLikeIPv4 = regexp.MustCompile(`^\d+\.\d+`)

// ParseNetwork returns the canonical form of a network name or address range. It is stricter than
// registry.ParseNetwork, which must keep accepting every value that is already stored.
func ParseNetwork(text string) (string, error) {
	network, clients, err := registry.ParseNetwork(text)
	switch {
	case err != nil:
		return "", err
	case clients.Addr().Is4In6():
		return "", fmt.Errorf("write the IPv4 addresses of %s as such, like 10.0.0.0/8", network)
	case !clients.IsValid() && startsLikeIPv4.MatchString(network):
		return "", fmt.Errorf("%q is not a range of addresses: write one like 10.0.0.0/8, or a name", network)
	}
	return network, nil
}

// ParseRemoval validates the nsqd and the network of an address that is to be removed.
func ParseRemoval(nsqd, network string) (a registry.NetworkAddress, err error) {
	a.NSQD = registry.ProducerID(nsqd)
	host, port, err := net.SplitHostPort(nsqd)
	if a.NSQD != registry.AllNSQDs &&
		(err != nil || port == "" || len(port) > 5 || len(host) > registry.MaxFieldLength) {
		return a, fmt.Errorf("%.128q is no nsqd", nsqd)
	}
	a.Network, _, err = registry.ParseNetwork(network)
	return a, err
}

// Parse validates a new address, given as host or host:port. A * in the host stands for the first label of the name
// that the nsqd announces.
func Parse(nsqd, network, address string) (a registry.NetworkAddress, err error) {
	if a, err = ParseRemoval(nsqd, network); err != nil {
		return a, err
	}
	if a.Network, err = ParseNetwork(network); err != nil {
		return a, err
	}
	const placeholder = "lookupd-label"
	parsed, err := values.Address("")(strings.Replace(address, "*", placeholder, 1))
	if err != nil {
		return a, fmt.Errorf("%.128q: %w", address, err)
	}
	if host, port, err := net.SplitHostPort(parsed); err == nil {
		parsed = host
		a.TCPPort, _ = strconv.Atoi(port) // values.Address has validated the port.
	}
	if a.Host = strings.Replace(parsed, placeholder, "*", 1); len(a.Host) > registry.MaxFieldLength {
		return a, fmt.Errorf("the host name is longer than %d bytes", registry.MaxFieldLength)
	}
	return a, nil
}
