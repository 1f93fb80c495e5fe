package transport_test

import (
	"net"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/registry"
)

// A sidecar proxy accepts connections to any address, and so does the host of a process that hangs.
func TestSilentAddressDoesNotHideAPeer(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, nw *memnet.Network) {
		stale, err := nw.Host("stale").Listen(t.Context(), net.ListenConfig{}, ":4162")
		if err != nil {
			t.Fatal(err)
		}
		defer stale.Close()
		b := known.open(t, nodeB, &handler{}, onHost(nw.Host("b")))
		known.set(nodeB, "stale:4162")
		a := known.open(t, nodeA, &handler{}, func(c *transport.Config) {
			c.ResolveIP = func(registry.NodeID) string { return b.Addr() }
		})
		begin := time.Now()
		if _, err := forward(t.Context(), a, nodeB, "x"); err != nil {
			t.Error(err)
		}
		expectElapsed(t, begin, handshakeTimeout/2, "the call has returned")
	})
}
