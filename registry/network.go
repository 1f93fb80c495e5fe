package registry

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"strings"
)

// AllNSQDs stands for the nsqds that have no address of their own in a network.
const AllNSQDs ProducerID = "*"

// NetworkAddress is where clients in a network reach an nsqd.
type NetworkAddress struct {
	NSQD    ProducerID `json:"nsqd"`    // ID of the nsqd, or `*` for all nsqds without a mapping of their own.
	Network string     `json:"network"` // Name of the network, or the CIDR range of its clients.
	// Host at which those clients reach the nsqd. A `*` stands for the first label of the nsqd's own name.
	Host     string `json:"host"`
	TCPPort  int    `json:"tcp_port"`  // TCP port for those clients, or 0 for the port that the nsqd announces.
	HTTPPort int    `json:"http_port"` // HTTP port for those clients, or 0 for the port that the nsqd announces.
}

// Network has the addresses of one network, by nsqd.
type Network map[ProducerID]NetworkAddress

// Seen returns the nsqd as clients in the network are to know it.
func (n Network) Seen(p ProducerInfo) ProducerInfo {
	if len(n) == 0 { // as for nearly all lookups: they need no id
		return p
	}
	at, found := n[p.ID()]
	if !found {
		at, found = n[AllNSQDs]
	}
	if !found {
		return p
	}
	host := at.Host
	if strings.Contains(host, "*") {
		label := p.firstLabel()
		if label == "" {
			return p
		}
		host = strings.Replace(host, "*", label, 1)
	}
	p.BroadcastAddress, p.TCPPort, p.HTTPPort = host, cmp.Or(at.TCPPort, p.TCPPort), cmp.Or(at.HTTPPort, p.HTTPPort)
	return p
}

// firstLabel is that of the nsqd's name, "" if it announces an IP address and has no host name.
func (p ProducerInfo) firstLabel() string {
	for _, name := range []string{p.BroadcastAddress, p.Hostname} {
		if net.ParseIP(name) == nil && name != "" {
			label, _, _ := strings.Cut(name, ".")
			return label
		}
	}
	return ""
}

// ParseNetwork reads the name of a network, or the addresses of its clients. It returns the one way
// in which these are written, and the prefix unless it is a name.
func ParseNetwork(text string) (network string, clients netip.Prefix, err error) {
	if address, err := netip.ParseAddr(text); err == nil {
		text = fmt.Sprintf("%s/%d", address.Unmap(), address.Unmap().BitLen())
	}
	if strings.Contains(text, "/") {
		if clients, err = netip.ParsePrefix(text); err != nil {
			return "", clients, fmt.Errorf("%.64q is not a range of addresses: write one like 10.0.0.0/8", text)
		}
		clients = clients.Masked()
		return clients.String(), clients, nil
	}
	if !ValidName(text) {
		return "", clients, fmt.Errorf("%.64q is not the name of a network: use up to 64 letters, digits, '.', '_' and '-', or a range like 10.0.0.0/8", text)
	}
	return text, clients, nil
}
