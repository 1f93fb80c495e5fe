package registry_test

import (
	"testing"

	"github.com/lookupd/lookupd/registry"
)

func TestSourceHTTPAddressStaysOnTheClientsHost(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ remote, announced, want string }{
		{"192.0.2.1:5000", "192.0.2.2", "192.0.2.1:4151"},
		{"192.0.2.1:5000", "127.0.0.1", "192.0.2.1:4151"},
		{"[::ffff:192.0.2.1]:5000", "nsqd.example", "192.0.2.1:4151"},
		{"[2001:db8::1]:5000", "nsqd.example", "[2001:db8::1]:4151"},
		{"127.0.0.1:5000", "192.0.2.2", "127.0.0.1:4151"},
		{"127.0.0.1:5000", "127.0.0.2", "127.0.0.2:4151"},
	} {
		info := registry.ProducerInfo{RemoteAddress: test.remote, BroadcastAddress: test.announced, HTTPPort: 4151}
		if got, err := info.SourceHTTPAddress(); err != nil || got.String() != test.want {
			t.Errorf("%+v: got %v, %v", test, got, err)
		}
	}
}

func TestSourceHTTPAddressRejectsInvalidPorts(t *testing.T) {
	t.Parallel()
	for _, port := range []int{-1, 0, 1<<16 + 4151} {
		info := registry.ProducerInfo{RemoteAddress: "192.0.2.1:5000", HTTPPort: port}
		if got, err := info.SourceHTTPAddress(); err == nil {
			t.Errorf("port %d: got %v, want an error", port, got)
		}
	}
}
