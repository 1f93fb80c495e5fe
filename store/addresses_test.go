package store_test

import (
	"fmt"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func address(network, nsqd, host string) registry.NetworkAddress {
	return registry.NetworkAddress{NSQD: id(nsqd), Network: network, Host: host, TCPPort: 14150, HTTPPort: 14151}
}

func setAddress(network, nsqd, host string) op {
	return func(c *store.Change) registry.Result { return c.SetAddress(address(network, nsqd, host)) }
}

func TestAddresses(t *testing.T) {
	for format, emptied := range map[int]string{store.SessionFormat: "[]", store.ConditionFormat: "[gone]"} {
		w := newWorld(t)
		w.must(raiseTo(format))
		for i, s := range []step{
			{setAddress("out", "p1", ""), unchanged},
			{setAddress("out", "p1", "old"), changed},
			{setAddress("out", "p1", "old"), unchanged},
			{setAddress("out", "p1", "h1"), changed},
			{setAddress("out", "p2", "h2"), changed},
			{setAddress("out", "p3", "h3"), changed},
			{setAddress("out", "p3", ""), changed},
			{setAddress("outer", "p1", "h"), changed},
			{setAddress("gone", "p1", "h"), changed},
			{setAddress("gone", "p1", ""), changed},
		} {
			expect(t, fmt.Sprint("step ", i), w.do(s.op), s.result)
		}
		p1, p2 := address("out", "p1", "h1"), address("out", "p2", "h2")
		w.view(func(v *store.View) error {
			expect(t, "Addresses", v.Addresses(), []registry.NetworkAddress{p1, p2, address("outer", "p1", "h")})
			expect(t, "Network", v.Network("out"), registry.Network{p1.NSQD: p1, p2.NSQD: p2})
			expect(t, "an emptied network is nil", v.Network("gone") == nil, true)
			expect(t, "EmptiedNetworks", v.EmptiedNetworks(), emptied)
			return nil
		})
	}
}

func TestNetworkOfOneNSQDShowsItAsTheWholeNetworkDoes(t *testing.T) {
	w := newWorld(t)
	forAll := registry.NetworkAddress{Network: "out", NSQD: registry.AllNSQDs, Host: "*.example.com"}
	w.must(raiseTo(store.IdentityFormat), setAddress("out", "p1", "gateway"),
		func(c *store.Change) registry.Result { return c.SetAddress(forAll) })
	for host, want := range map[string]string{"p1": "gateway", "p2": "p2.example.com"} {
		network := query(w, func(v *store.View) registry.Network { return v.NetworkOf("out", id(host)) })
		expect(t, host, network.Seen(info(host)).BroadcastAddress, want)
	}
}
