package transport_test

import (
	"net"
	"testing"

	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/registry"
)

// A sidecar proxy accepts connections to any address, and so does the host of a process that hangs.
func TestSilentAddressDoesNotHideAPeer(t *testing.T) {
	t.Parallel()
	known := newAddresses()
	known.handshake = 2 * quickly
	stale, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer stale.Close()
	_, port, _ := net.SplitHostPort(stale.Addr().String())
	b := known.open(t, "b-00000002", &handler{}, func(c *transport.Config) { c.Address = "127.0.0.77:" + port })
	known.set("b-00000002", "localhost:"+port)
	a := known.open(t, "a-00000001", &handler{}, func(c *transport.Config) {
		c.ResolveIP = func(registry.NodeID) string { return b.Addr() }
	})
	if _, err := forward(within(t, soon), a, "b-00000002", "x"); err != nil {
		t.Error(err)
	}
}
