package cluster

import (
	"testing"
	"time"
)

// Gossip can lose a peer that still responds on its peer port. -cleanup-dead-peers must not remove it.
func TestSilenceCountsFromTheLastResponseOrTheStartOfTheTerm(t *testing.T) {
	t.Parallel()
	delegate := pilotDelegate{promoter: &promoter{peers: &peerClient{}}, termStart: time.Now().Add(-time.Hour)}
	delegate.peers.contacts.record("b-00000002")
	if silent := delegate.silentFor("b-00000002"); silent >= time.Hour {
		t.Errorf("a peer that has just responded has been silent for %v", silent)
	}
	if silent := delegate.silentFor("c-00000003"); silent < time.Hour {
		t.Errorf("a peer that has never responded has been silent for %v", silent)
	}
}
