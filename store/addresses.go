package store

import (
	"encoding/binary"
	"slices"

	"github.com/lookupd/lookupd/registry"
)

// SetAddress stores where clients in a network reach an nsqd, whether it is there or not. Without a
// host it removes that. From ConditionFormat on, a network outlives its last address: see EmptiedNetworks.
func (c *Change) SetAddress(a registry.NetworkAddress) registry.Result {
	key := addressKey(a.Network, a.NSQD)
	c.touchSetting(key)
	old, row := c.get(peersTable, key), encodeAddress(a)
	switch {
	case a.Host == "" && old == nil, string(old) == string(row):
		return registry.ResultUnchanged
	case a.Host == "":
		if c.hasFormat(ConditionFormat) && c.hasOneAddress(a.Network) {
			c.replace(peersTable, networkKey(a.Network), []byte(noFlags))
		}
		c.remove(peersTable, key, old)
	default:
		c.put(peersTable, key, old, row)
	}
	c.note(registry.NSQDAddressed, Name{}, a.NSQD)
	return registry.ResultChanged
}

func (v *View) hasOneAddress(network string) bool {
	n := 0
	for range v.rows(peersTable, addressKey(network, "")) {
		if n++; n > 1 {
			break
		}
	}
	return n == 1
}

// NetworkOf is Network, but has only the addresses that can apply to one nsqd.
func (v *View) NetworkOf(name string, p registry.ProducerID) registry.Network {
	network := registry.Network{}
	for _, nsqd := range []registry.ProducerID{p, registry.AllNSQDs} {
		key := addressKey(name, nsqd)
		if row := v.get(peersTable, key); row != nil {
			network[nsqd] = v.decodeAddress(key, row)
		}
	}
	return network
}

// Addresses returns all, by network and nsqd.
func (v *View) Addresses() []registry.NetworkAddress { return v.addresses([]byte{addressTag}) }

// Network returns the addresses of one network, nil if it has none.
func (v *View) Network(name string) registry.Network {
	var network registry.Network
	for _, a := range v.addresses(addressKey(name, "")) {
		if network == nil {
			network = registry.Network{}
		}
		network[a.NSQD] = a
	}
	return network
}

// EmptiedNetworks returns the networks whose last address was removed at some time. They may have addresses again.
// Clients can still name such a network.
func (v *View) EmptiedNetworks() []string {
	return appendKeys[string](nil, v, peersTable, []byte{networkTag})
}

func (v *View) addresses(prefix []byte) []registry.NetworkAddress {
	all := []registry.NetworkAddress{}
	for rest, row := range v.rows(peersTable, prefix) {
		all = append(all, v.decodeAddress(slices.Concat(prefix, rest), row))
	}
	return all
}

func (v *View) decodeAddress(key, row []byte) registry.NetworkAddress {
	network, nsqd := splitKey(key[1:])
	r := reader{rest: row}
	a := registry.NetworkAddress{
		Network: string(network), NSQD: registry.ProducerID(nsqd),
		TCPPort: int(r.uvarint()), HTTPPort: int(r.uvarint()), Host: r.text(),
	}
	if r.failed || len(r.rest) > 0 {
		v.damaged(peersTable, key)
	}
	return a
}

func encodeAddress(a registry.NetworkAddress) []byte {
	b := binary.AppendUvarint(make([]byte, 0, 64), uint64(a.TCPPort))
	return appendText(binary.AppendUvarint(b, uint64(a.HTTPPort)), a.Host)
}
