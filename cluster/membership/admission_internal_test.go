package membership

import (
	"testing"

	"github.com/hashicorp/memberlist"
)

// A new peer that joins another cluster must not be listed as joining, or counted as a founder, for ever. Nor does it
// take other new peers with it.
func TestNewPeerIsForgottenWhenItJoinsAnotherCluster(t *testing.T) {
	for _, own := range []string{"", "ours"} {
		g := quietGossip(Member{ID: "a-00000001", ClusterID: own})
		g.cfg.Join = []string{"elsewhere"}
		announce := func(cluster string) error {
			m := Member{ID: "b-00000002", ClusterID: cluster, Address: "b:4162"}
			node := &memberlist.Node{Name: memberName(m.ID, m.Epoch), Meta: quietGossip(m).NodeMeta(512)}
			err := g.NotifyAlive(node)
			if err == nil {
				g.NotifyJoin(node)
			}
			return err
		}
		if err := announce(""); err != nil || len(g.Alive()) != 2 {
			t.Errorf("in cluster %q, while the other is new: %v, alive %v", own, err, g.Alive())
		}
		if err := announce("theirs"); err == nil || len(g.Alive()) != 1 {
			t.Errorf("in cluster %q, after the other has joined: %v, alive %v", own, err, g.Alive())
		}
	}
}
