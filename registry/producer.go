package registry

import (
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"unicode"
)

// Longest fields of an IDENTIFY body, in bytes.
const (
	MaxFieldLength   = 255
	MaxVersionLength = 64
)

// Errors of ProducerInfo.Validate.
var (
	// ErrMissingFields means that a field that nsqlookupd needs is absent, empty or 0.
	ErrMissingFields = errors.New("missing fields")
	// ErrBadField means that a field is out of the range that lookupd accepts.
	ErrBadField = errors.New("invalid field")
)

// ProducerID names a producer: the broadcast address and TCP port that
// consumers dial, joined as by net.JoinHostPort.
type ProducerID string

// ProducerInfo is what an nsqd says of itself in IDENTIFY, and the address that
// its connection came from. The names in JSON are nsqlookupd's.
type ProducerInfo struct {
	RemoteAddress    string `json:"remote_address"`    // Source address of the nsqd's connection to lookupd.
	Hostname         string `json:"hostname"`          // Host name that the nsqd reports.
	BroadcastAddress string `json:"broadcast_address"` // Host at which clients reach the nsqd.
	TCPPort          int    `json:"tcp_port"`          // Port of the nsqd's TCP protocol.
	HTTPPort         int    `json:"http_port"`         // Port of the nsqd's HTTP API.
	Version          string `json:"version"`           // Version of the nsqd.
	TopologyZone     string `json:"topology_zone"`     // Zone that the nsqd reports, or empty.
	TopologyRegion   string `json:"topology_region"`   // Region that the nsqd reports, or empty.
}

// ID returns the identity of the producer: one nsqd has one, however many peers
// it is connected to.
func (p ProducerInfo) ID() ProducerID {
	return ProducerID(net.JoinHostPort(p.BroadcastAddress, strconv.Itoa(p.TCPPort)))
}

// HTTPAddress is where the producer's HTTP API is.
func (p ProducerInfo) HTTPAddress() string {
	return net.JoinHostPort(p.BroadcastAddress, strconv.Itoa(p.HTTPPort))
}

// SourceHTTPAddress returns the producer's HTTP port on the host that it has connected from. Any client can announce
// any broadcast address, so that address is used only to choose between loopback addresses.
func (p ProducerInfo) SourceHTTPAddress() (netip.AddrPort, error) {
	remote, err := netip.ParseAddrPort(p.RemoteAddress)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("source address: %w", err)
	}
	if p.HTTPPort < 1 || p.HTTPPort > math.MaxUint16 {
		return netip.AddrPort{}, fmt.Errorf("the announced HTTP port %d is invalid", p.HTTPPort)
	}
	host := remote.Addr().Unmap()
	announced, err := netip.ParseAddr(p.BroadcastAddress)
	if err == nil && announced.IsLoopback() && host.IsLoopback() {
		host = announced
	}
	return netip.AddrPortFrom(host, uint16(p.HTTPPort)), nil
}

// IsNode reports whether node, as given to /topic/tombstone, names this
// producer by its broadcast address and HTTP port. An IPv6 address may be
// written with or without brackets.
func (p ProducerInfo) IsNode(node string) bool {
	return node == p.HTTPAddress() || node == p.BroadcastAddress+":"+strconv.Itoa(p.HTTPPort)
}

// IsCalled reports whether people mean this producer, alone or with others, by a name:
// its address with the TCP or the HTTP port or without, or its host name.
func (p ProducerInfo) IsCalled(name string) bool {
	return string(p.ID()) == name || p.IsNode(name) || p.BroadcastAddress == name || p.Hostname == name
}

// Validate returns nil, ErrMissingFields or a wrapped ErrBadField.
func (p ProducerInfo) Validate() error {
	if p.BroadcastAddress == "" || p.TCPPort == 0 || p.HTTPPort == 0 || p.Version == "" {
		return ErrMissingFields
	}
	for _, port := range []struct {
		name  string
		value int
	}{{"tcp_port", p.TCPPort}, {"http_port", p.HTTPPort}} {
		if port.value < 1 || port.value > 65535 {
			return fmt.Errorf("%w %s: %d is not a port", ErrBadField, port.name, port.value)
		}
	}
	for _, text := range []struct {
		name, value string
		limit       int
	}{
		{"broadcast_address", p.BroadcastAddress, MaxFieldLength},
		{"hostname", p.Hostname, MaxFieldLength},
		{"version", p.Version, MaxVersionLength},
		{"topology_zone", p.TopologyZone, MaxFieldLength},
		{"topology_region", p.TopologyRegion, MaxFieldLength},
	} {
		if len(text.value) > text.limit {
			return fmt.Errorf("%w %s: more than %d bytes", ErrBadField, text.name, text.limit)
		}
		if strings.ContainsFunc(text.value, unicode.IsControl) {
			return fmt.Errorf("%w %s: control character", ErrBadField, text.name)
		}
	}
	return nil
}
