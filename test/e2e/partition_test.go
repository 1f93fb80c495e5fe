package e2e_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// clients are the nsqds of one peer in a partition.
type clients struct {
	peer *supervisor.Peer
	nsqd *nsqd
	raw  []*pinging
	ids  []string // of all
}

const rawClients = 20 // of each peer

// clientsOf connects an nsqd on the peer's own host, which no partition cuts off
// from it, and connections of the test on the clients' switch. The latter also connect to a second peer,
// because a peer without a quorum evicts an nsqd that has no other one.
func clientsOf(w *world, h *lab.Host, p, second *supervisor.Peer) *clients {
	w.t.Helper()
	c := &clients{peer: p, nsqd: w.nsqdOn(h, p.TCPAddress())}
	c.ids = append(c.ids, c.nsqd.id())
	status, answer, err := try(within(w.t, patience), "POST", c.nsqd.url("/pub?topic=kept"), "", "x")
	if err != nil || status != 200 {
		w.t.Fatalf("publish: %d %s %v", status, answer, err)
	}
	for i := range rawClients {
		name := fmt.Sprintf("%s-%d.example", p.Name(), i)
		fakeNSQD(w.t, second.TCPAddress(), name).pingEvery(w.t, time.Second)
		conn := fakeNSQD(w.t, p.TCPAddress(), name).pingEvery(w.t, time.Second)
		for _, topic := range []string{"kept", "withdrawn"} {
			conn.mustCall(w.t, "REGISTER "+topic+"\n")
		}
		c.raw, c.ids = append(c.raw, conn), append(c.ids, fakeID(name))
	}
	return c
}

// each sends a command on every connection of the test and returns the answers.
func (c *clients) each(t *testing.T, command string) []string {
	t.Helper()
	answers := make([]string, len(c.raw))
	var wait sync.WaitGroup
	for i, conn := range c.raw {
		wait.Go(func() {
			var err error
			if answers[i], err = conn.call(command); err != nil {
				t.Errorf("%q: %v", command, err)
			}
		})
	}
	wait.Wait()
	return answers
}

// Of five peers the leader and a follower are cut off, each from all others, for
// longer than sessions without a peer stay. Their nsqds are not cut off.
func TestPartitionKeepsConnections(t *testing.T) {
	t.Parallel() // waits
	inOwnNetwork(t, testPartition)
}

func testPartition(t *testing.T, n *network) {
	const (
		timeout    = 25 * time.Second // nsqd PINGs every 15 s, and later on a busy machine
		goneWithin = timeout + 20*time.Second
		backWithin = 10 * time.Second // The proof and the simulation allow as much after healing.
		backBudget = 2 * time.Second
	)
	w := newWorld(t)
	var hosts []*lab.Host
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		hosts = append(hosts, n.host(name))
	}
	c := w.peersOn(hosts, "-inactive-producer-timeout", timeout.String())
	hostOf := func(p *supervisor.Peer) *lab.Host { return hosts[slices.Index(c.Peers, p)] }
	lead := leader(t, c)
	follow := without(c.Peers, lead)[0]
	majority := without(c.Peers, lead, follow)

	safe := clientsOf(w, hostOf(majority[0]), majority[0], majority[1])
	cut := []*clients{clientsOf(w, hostOf(lead), lead, follow), clientsOf(w, hostOf(follow), follow, lead)}
	all := slices.Concat(safe.ids, cut[0].ids, cut[1].ids)
	showEverywhere(t, c.Peers, "kept", all...)
	watch := newWatch(t, majority)

	began := time.Now() // The majority may start to count as soon as the first peer is cut off.
	for _, clients := range cut {
		link(t, (*lab.Host).Unplug, hostOf(clients.peer), lab.Peers)
	}
	for _, clients := range cut {
		for _, command := range []string{"REGISTER declared\n", "UNREGISTER withdrawn\n"} {
			for i, answer := range clients.each(t, command) {
				if !strings.HasPrefix(answer, "E_UNAVAILABLE") {
					t.Errorf("%s, connection %d: %q: %q, want E_UNAVAILABLE", clients.peer.Name(), i, command, answer)
				}
			}
		}
	}
	next := leader(t, &supervisor.Cluster{Peers: majority})
	t.Logf("cut off %s, which led, and %s; %s leads after %v", lead.Name(), follow.Name(), next.Name(), time.Since(began).Round(time.Millisecond))
	stays(t, began.Add(timeout), func(ctx context.Context) error {
		sessions, err := sessionsOf(ctx, majority[0], cut[0].ids[0])
		if err == nil && len(sessions) != 1 {
			err = fmt.Errorf("sessions %s", mustJSON(sessions))
		}
		return err
	})
	judge(t, watch, 100) // nothing was gone until now
	showEverywhere(t, majority, "kept", safe.ids...)
	took := time.Since(began)
	t.Logf("producers behind the minority are gone from the majority after %v", took.Round(time.Millisecond))
	checkDeadline(t, "removing the producers", took, goneWithin)

	for _, clients := range cut {
		link(t, (*lab.Host).Plug, hostOf(clients.peer), lab.Peers)
	}
	healed := time.Now()
	cutOff := slices.Concat(cut[0].ids[1:], cut[1].ids[1:])
	for topic, ids := range map[string][]string{"declared": cutOff, "withdrawn": safe.ids[1:]} {
		showEverywhere(t, majority, topic, ids...)
	}
	took = time.Since(healed)
	t.Logf("the changes during the partition show %v after healing", took.Round(time.Millisecond))
	checkDeadline(t, "committing the changes", took, backWithin)
	if took > backBudget {
		overBudget(t, "committing the changes took %v, want at most %v", took, backBudget)
	}
	// The real nsqds have only one peer, which evicts them. They reconnect with their second 15 s heartbeat.
	showEverywhere(t, majority, "kept", all...)
	checkDeadline(t, "restoring all producers", time.Since(healed), 30*time.Second+backWithin)

	// The test's connections never reconnect, so all this happened on the original ones.
	showEverywhere(t, c.Peers, "kept", all...)
	for _, clients := range cut {
		for _, answer := range clients.each(t, "PING\n") {
			if answer != "OK" {
				t.Errorf("PING: %q", answer)
			}
		}
		waitSession(t, majority[1], clients.nsqd.id(), "open", clients.peer)
		for _, id := range clients.ids[1:] {
			waitOpenSessions(t, majority[1], id, 2)
		}
	}
	sameState(t, c)
}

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
