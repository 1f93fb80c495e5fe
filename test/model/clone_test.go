package model_test

import (
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

// TestBriefCloneMayFailARegister shows the limit "clone" with a clone that has stopped again before the original gets
// its response.
func TestBriefCloneMayFailARegister(t *testing.T) {
	runScenario(t, (*script).cloneDuringARegister)
}

// cloneDuringARegister registers a channel of a topic that has just been deleted, so that the peer waits one
// retransmission timeout for signs that the client has left. A clone starts and stops within that time.
func (s *script) cloneDuringARegister() {
	const rtt, margin = 250 * time.Millisecond, 10 * time.Millisecond
	s.waitMode, s.repairMode, s.topics = session.WaitAlways, repairOff, []string{"t"}
	s.addPeers()
	n, topic := s.addNSQD(), registry.Name{Topic: "t"}
	n.httpBlocks, n.disk, n.servers = 1, []registry.Name{topic}, [][]*peer{s.peers[:1]}
	for _, p := range s.peers {
		n.links[p] = &link{w: s.world, rtt: rtt}
		p.start()
	}
	s.sleep(settleTime)
	n.start()
	s.sleep(3 * settleTime)

	// nsqadmin would delete the topic at each peer, and the exemption "unconfirmed client" would then apply.
	var err error
	node := s.peers[0].node
	s.outside(func() { _, _, err = node.Propose(s.ctx, deletionOf(topic)) })
	if err != nil {
		s.failf("cannot delete the topic: %v", err)
	}
	s.sleep(time.Second)
	s.spawn(func() { n.process.create(registry.Name{Topic: "t", Channel: "a"}) })
	s.sleep(margin)
	s.clone(n)
	s.sleep(minRTO + rtt - 2*margin)
	n.stopClone()
	s.sleep(nsqdTimeout)
	if s.oracle.reference.Exists("t", "a") {
		s.failf("the REGISTER has taken effect, so the scenario no longer shows the limit")
	}
	s.converge()
}
