package model_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

// TestJoiningTheBalancer shows the worst outcome that the exemption "joined the balancer" accepts, which random
// histories hardly ever reach. The pause of a repair arrives at the wrong nsqd, stays there, and is not reported.
func TestJoiningTheBalancer(t *testing.T) {
	runScenario(t, (*script).joinBalancerBeforePause)
}

// joinBalancerBeforePause starts a second nsqd behind the load balancer when the leader has read a topic on the first.
func (s *script) joinBalancerBeforePause() {
	s.waitMode, s.repairMode, s.topics = session.WaitAuto, repairOn, []string{"t"}
	s.addPeers()
	for _, p := range s.peers {
		p.start()
	}
	first, second := s.addBalancedNSQD(), s.addBalancedNSQD()
	channel := registry.Name{Topic: "t", Channel: "a"}
	first.disk, second.disk = []registry.Name{{Topic: "t"}}, []registry.Name{channel}
	s.sleep(settleTime)
	s.admin(registry.RequireChannel(channel), channel, nil)
	s.sleep(settleTime)

	first.start()
	if !s.wait(s.repairTraffic, time.After(repairTime), func() bool { return first.readAt["t"] > 0 }) {
		s.failf("the leader has not read the topic")
		return
	}
	// The balancer passes the leader's next request to the second nsqd. That request is the pause, because the second
	// nsqd connects only to the followers, so that the leader does not verify it.
	s.leader.turns = 0
	second.servers = slices.DeleteFunc(second.servers, func(peers []*peer) bool { return peers[0] == s.leader.peer })
	second.start()
	s.converge()

	if second.pauses["t"] == nil {
		s.failf("the topic is not paused on the second nsqd")
	}
	if s.oracle.isNamed(second, "t") {
		s.failf("lookupd reports the pause, though the manual says that it does not")
	}
}

// addBalancedNSQD adds a stopped nsqd that the peers can reach only through the load balancer.
func (s *script) addBalancedNSQD() *nsqd {
	n := s.addNSQD()
	n.balanced, n.httpBlocks = true, 1
	for _, p := range s.peers {
		n.links[p] = &link{w: s.world}
		n.servers = append(n.servers, []*peer{p})
	}
	return n
}
