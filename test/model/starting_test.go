package model_test

import (
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

// TestDefaultRepairAfterAnInterruptedOne checks that the rest of an earlier repair does not make lookups return a
// starting nsqd before it has its channels. Random histories hardly ever reach that.
func TestDefaultRepairAfterAnInterruptedOne(t *testing.T) {
	runScenario(t, (*script).loseDiskDuringARepair)
}

// loseDiskDuringARepair stops an nsqd whose topic a repair has paused. It returns without its data, and a publisher
// comes first again.
func (s *script) loseDiskDuringARepair() {
	s.waitMode, s.repairMode, s.topics = session.WaitAuto, repairDefault, []string{"t"}
	s.addPeers()
	n := s.addNSQD()
	n.isRecognized, n.servers = true, [][]*peer{s.peers[:1]}
	for _, p := range s.peers {
		n.links[p] = &link{w: s.world}
		p.start()
	}
	channel := registry.Name{Topic: "t", Channel: "a"}
	s.sleep(settleTime)
	s.admin(registry.CreateChannel(channel), channel, nil)
	startEmpty := func() {
		s.sleep(2 * settleTime)
		n.disk = nil
		n.start()
		n.process.add(registry.Name{Topic: "t"}, byClient)
		n.process.publish("t")
	}

	startEmpty()
	if !s.wait(s.repairTraffic, time.After(repairTime), func() bool { return n.pauses["t"] != nil }) {
		s.failf("the leader has not paused the topic")
		return
	}
	n.stop(false)
	startEmpty()
	s.converge()

	if s.oracle.tally.checks[ruleStarting].times == 0 {
		s.failf("the oracle has not checked the second start")
	}
}
