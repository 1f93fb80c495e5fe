package cluster

import (
	"testing"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// Nobody receives from Polls here, and the Application sends no requests.
func TestFollowerKeepsItsContactsWithoutTheApplication(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleFollower(t)
		n.setStatuses(peerStatuses{peerB: {}})
		requests, responses := intercept[*peerpb.StatusRequest](n.stubs[peerC])
		n.start(n.failureDetector.run)
		testutil.Receive(t, requests, "the first poll")
		responses <- &peerpb.StatusResponse{}
		testutil.Receive(t, requests, "the second poll")

		status := &peerpb.StatusResponse{}
		must(t, n.stubs[peerB].call(&peerpb.StatusRequest{}, status))
		for id, want := range map[registry.NodeID]bool{n.ID(): true, peerB: true, peerC: true, peerD: false} {
			if _, heard := contactAge(status, id); heard != want {
				t.Errorf("contact with %s: %v, want %v", id, heard, want)
			}
		}
	})
}
