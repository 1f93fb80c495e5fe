package e2e_test

import "testing"

func TestPageSaysThatLookupsAreStaleWithoutAQuorum(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		c := newWorld(t).uiCluster("-on-no-quorum=stale")
		connect(t, c.Peers[0], said{Address: "n1.example", TCPPort: 4150, HTTPPort: 4151, Version: "1.3.0"}, "orders")
		b.open(c.Peers[0].URL("/ui/"))
		must(t, c.Peers[1].Kill())
		b.sees("Answers could be stale if one more peer died.")
		must(t, c.Peers[2].Kill())
		b.sees("Consumers get answers that may be stale.")
		b.sees("Lookups return possibly stale data")
		b.wantAccessible("stale")
		b.wantNoErrors("503")
	})
}
