package membership

import (
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func TestRefuseAllStopsPacketsAndStreams(t *testing.T) {
	t.Parallel()
	open := func(id registry.NodeID, refuseAll func() bool) *Gossip {
		g, err := Open(Config{
			Address: testutil.FreeAddress(t), Book: &AddressBook{changed: make(chan struct{}, 1)},
			Self:   func() Member { return Member{ID: id, Epoch: 1, Address: "127.0.0.1:1"} },
			Logger: slog.New(slog.DiscardHandler), RefuseAll: refuseAll,
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = g.Disconnect() })
		return g
	}
	var refuses atomic.Bool
	refuses.Store(true)
	first, second := open("a-00000001", refuses.Load), open("b-00000002", nil)
	ping := func() error {
		address, err := net.ResolveUDPAddr("udp", first.Addr())
		if err != nil {
			t.Fatal(err)
		}
		_, err = second.list.Load().Ping(memberName("a-00000001", 1), address)
		return err
	}
	if ping() == nil {
		t.Error("a ping was acknowledged")
	}
	_, inbound := second.list.Load().Join([]string{first.Addr()})
	_, outbound := first.list.Load().Join([]string{second.Addr()})
	if len(first.Alive()) != 1 || len(second.Alive()) != 1 {
		t.Errorf("the peers have met: %v", errors.Join(inbound, outbound))
	}

	refuses.Store(false)
	testutil.Eventually(t, ping)
}
