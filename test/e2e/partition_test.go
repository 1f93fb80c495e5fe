package e2e_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lookupd/lookupd/test/lab"
)

func TestNSQDWhoseNetworkGoesSilentIsGoneWithinAMinute(t *testing.T) {
	t.Parallel() // waits
	inOwnNetwork(t, testSilence)
}

func testSilence(t *testing.T, n *network) {
	const atMost = time.Minute
	w := newWorld(t)
	c := w.peersOn([]*lab.Host{n.host("a"), n.host("b"), n.host("c")})
	addresses := func(i int) []string { // of a follower or not, one or all
		if i == 0 {
			return c.TCPAddresses()
		}
		return c.TCPAddresses()[i-1 : i]
	}
	cut := map[string]func(*lab.Host, lab.Switch) error{
		"unplugged": (*lab.Host).Unplug,
		"link-down": (*lab.Host).LinkDown,
	}
	type silenced struct {
		host *lab.Host
		how  string
		nsqd *nsqd
	}
	var victims []silenced
	for how := range cut {
		for i := range 2 {
			h := n.host(fmt.Sprintf("%s%d", how[:1], i))
			victims = append(victims, silenced{h, how, w.nsqdOn(h, addresses(2*i)...)})
		}
	}
	control := w.nsqdOn(n.host("control"), addresses(3)...)
	ids := []string{control.id()}
	control.publish(t, "t", "x")
	for _, v := range victims {
		v.nsqd.publish(t, "t", "x")
		ids = append(ids, v.nsqd.id())
	}
	showEverywhere(t, c.Peers, "t", ids...)

	began := time.Now()
	for _, v := range victims {
		link(t, cut[v.how], v.host, lab.Clients)
	}
	for _, v := range victims {
		took := whenGone(t, c.Peers, "t", v.nsqd.id(), began)
		t.Logf("%s, %s: gone after at most %v", v.host.Name, v.how, took.Round(time.Millisecond))
		checkDeadline(t, "removing "+v.host.Name, took, atMost)
	}
	showEverywhere(t, c.Peers, "t", control.id())
}
