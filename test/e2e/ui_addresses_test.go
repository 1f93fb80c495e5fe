package e2e_test

import (
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
)

func TestPageKeepsTheGossipPortAndSortsNSQDsByNumber(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		w := newWorld(t)
		c := w.cluster(1)
		o := operator{t, w, c.Peers[0]}
		for _, host := range []string{"127.0.0.19", "127.0.0.2", "127.0.0.1"} {
			n := w.startNSQD(supervisor.NSQDConfig{Name: host, Host: host, Lookupds: c.TCPAddresses()})
			n.publish(t, "orders", "m")
			o.await("/lookup?topic=orders", `"broadcast_address":"`+host+`"`)
		}
		for _, view := range []string{"producers", "topics/orders"} {
			b.open(o.p.URL("/ui/#/" + view))
			b.waitFor(`/\.1:.*\.2:.*\.19:/s.test(document.querySelector('main table')?.innerText)`)
		}
		b.open(o.p.URL("/ui/#/peers"))
		b.sees("lookupctl secrets init")
		b.sees("-join=" + o.p.GossipAddress())
	})
}
