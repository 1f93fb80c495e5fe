package cluster

import (
	"maps"
	"testing"

	"github.com/lookupd/lookupd/registry"
)

func TestStartingPeerKnowsTheDeletionsInItsLog(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleNode(t, 3, 0)
		n.elect()
		n.replicating.pause(t)
		want := map[registry.Name]bool{}
		for _, channel := range []string{"first", "second"} {
			n.appendEntry(registry.DeleteChannel{Topic: "orders", Channel: channel})
			want[registry.Name{Topic: "orders", Channel: channel}] = true
			if got := n.UnappliedDeletions(); !maps.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		}
		n.starting.clear()
		if got := n.UnappliedDeletions(); got != nil {
			t.Errorf("a ready peer hides %v, whose deletion is not committed", got)
		}
	})
}
