package model_test

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
)

// This file has the actions after which an address no longer leads to the nsqd that had it, or not only to that one.

// minSwapTime is how long another host needs at least to take an address. nsqd cannot make a change conditional, so a
// request that is already on its way would reach the wrong host.
const minSwapTime = time.Second

// maxNSQDs limits how many hosts join a history.
const maxNSQDs = 5

func (n *nsqd) hostname() string { return fmt.Sprint(n.host, ".", n.hardware) }

func (w *world) newIP() string {
	w.ips++
	return fmt.Sprint("198.51.100.", w.ips)
}

// copyLinks returns healthy links with the latencies of an nsqd's.
func (n *nsqd) copyLinks() map[*peer]*link {
	links := map[*peer]*link{}
	for p, l := range n.links {
		links[p] = &link{w: n.w, rtt: l.rtt, changedAt: n.w.now()}
	}
	return links
}

// replace gives a stopped nsqd's address to a new host. With keepsDisk that is a recreated container.
func (s *script) replace(n *nsqd, keepsDisk bool) {
	s.hosts++
	n.hardware, n.notBefore = s.hosts, s.now()+minSwapTime
	s.notef("%s is replaced by %s, with its disk: %t", n.address, n.hostname(), keepsDisk)
	if keepsDisk {
		s.oracle.renamed(n)
	} else {
		n.disk = nil
	}
}

// swap moves a stopped nsqd to a new address, and gives its old one to another host. On that host an operator may have
// paused a topic. It returns the first nsqd at its new address.
func (s *script) swap(n *nsqd) *nsqd {
	if len(s.nsqds) == maxNSQDs || slices.Contains(s.moved, n) {
		return n
	}
	next := n.successor()
	next.links, next.readAt = n.copyLinks(), map[string]time.Duration{}
	s.nsqds = append(s.nsqds, next)
	s.oracle.moved(next)
	s.replace(n, false)
	n.topics, n.pauses = map[string]*topic{}, map[string]*pause{}
	if topic := pick(s, s.topics...); !registry.IsEphemeral(topic) {
		n.disk = []registry.Name{{Topic: topic}}
		if s.chance(2) {
			n.pauses[topic] = &pause{byOperator: true}
		}
	}
	s.later(pick(s, s.upTo(2*time.Second), s.duration()), n.start)
	return next
}

// cloneNSQD starts a copy of an nsqd's machine for a while. The copy has the same host name and announces the same
// address, but has another IP address and no data.
func (s *script) cloneNSQD() { s.clone(pick(s, s.nsqds...)) }

func (s *script) clone(n *nsqd) {
	p := n.process
	if p == nil || n.clone != nil || p.startTime == n.clock().Unix() {
		return
	}
	clone := &nsqd{
		w: s.world, host: n.host, hardware: n.hardware, address: n.address, ip: s.newIP(), isClone: true,
		links: n.links, servers: n.servers, dials: 1000 * s.ips, legacy: n.legacy,
		isRecognized: n.isRecognized, clockOffset: n.clockOffset,
		topics: map[string]*topic{}, pauses: map[string]*pause{}, readAt: map[string]time.Duration{},
	}
	s.notef("%s is cloned at %s", n.address, clone.ip)
	n.clone, p.clonedAt = clone, cmp.Or(p.clonedAt, s.now())
	s.oracle.cloned(p)
	clone.start()
	s.later(s.duration(), func() {
		if n.clone == clone {
			n.stopClone()
		}
	})
}

func (n *nsqd) stopClone() {
	if n.clone != nil {
		n.clone.stop(false)
		n.clone, n.cloneStoppedAt = nil, n.w.now()
	}
}
