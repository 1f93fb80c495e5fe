package e2e_test

import "testing"

func TestHistoryShowsChangesOfTheCluster(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		w := newWorld(t)
		c := w.cluster(3, stableLeader)
		o := operator{t, w, c.Peers[0]}
		first, second, third := c.Peers[0].Name(), c.Peers[1].Name(), c.Peers[2].Name()
		o.run("topic create orders")
		o.run("snapshot save backup")
		o.run("topic delete orders")
		o.run("snapshot restore backup")
		o.run("leader transfer " + second)
		o.run("leader transfer " + first)

		b.open(o.p.URL("/ui/#/events"))
		b.sees("snapshot restored by 127.0.0.1")
		b.sees("leadership transferred to " + first + " by 127.0.0.1")
		o.run("peer remove " + third)
		b.sees("peer " + third + " removed by 127.0.0.1")
		b.wantNoErrors()
		o.run("events --people", "snapshot restored 127.0.0.1", "leadership transferred to peer "+first+" 127.0.0.1",
			"peer "+third+" removed 127.0.0.1")
	})
}
