package model_test

import (
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

// TestUnpauseMayEndTheRepairOfAMovedNSQD shows the limit "moved nsqd" where the repair could have followed its nsqd,
// but an operator has removed the pause by which the leader recognizes the topic.
func TestUnpauseMayEndTheRepairOfAMovedNSQD(t *testing.T) {
	runScenario(t, (*script).unpauseAfterAMove)
}

// unpauseAfterAMove lets an nsqd crash when a repair has created the first of two channels. It returns at a new
// address, and an operator unpauses the topic while the old address still has a session.
func (s *script) unpauseAfterAMove() {
	s.waitMode, s.repairMode, s.topics = session.WaitAuto, repairOn, []string{"t"}
	s.addPeers()
	n := s.addNSQD()
	n.channelsBlocked, n.disk, n.servers = true, []registry.Name{{Topic: "t"}}, [][]*peer{s.peers[:1]}
	for _, p := range s.peers {
		n.links[p] = &link{w: s.world}
		p.start()
	}
	first, second := registry.Name{Topic: "t", Channel: "a"}, registry.Name{Topic: "t", Channel: "b"}
	s.sleep(settleTime)
	s.admin(registry.CreateChannel(first), first, nil)
	s.admin(registry.CreateChannel(second), second, nil)
	s.sleep(settleTime)

	n.start()
	if !s.wait(s.repairTraffic, time.After(repairTime), func() bool { return n.has(first) }) {
		s.failf("the leader has not created the first channel")
		return
	}
	n.stop(true)
	n = n.move()
	s.sleep(time.Second)
	n.start()
	s.sleep(time.Second)
	s.setPaused(n.process, "t", false)
	s.converge()

	if n.has(second) {
		s.failf("the topic has both channels, so the scenario no longer shows the limit")
	}
}
