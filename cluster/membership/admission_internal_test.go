package membership

import (
	"testing"

	"github.com/hashicorp/memberlist"

	"github.com/lookupd/lookupd/registry"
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

func TestOnlyANamesakeInTheSameClusterCountsAsReplaced(t *testing.T) {
	member := Member{ID: "a-00000001", ClusterID: "prod", Address: "a:4162"}
	node := &memberlist.Node{Name: memberName(member.ID, member.Epoch), Meta: quietGossip(member).NodeMeta(512)}
	for _, test := range []struct {
		cluster                  string
		expected                 registry.NodeID
		dialed, joinsOther, want bool
	}{
		{cluster: "prod", expected: "b-00000001", dialed: true, want: true},
		{cluster: "prod", expected: "c-00000001", dialed: true},
		{cluster: "test", expected: "b-00000001", dialed: true},
		{cluster: "prod", expected: "b-00000001"},
		{cluster: "prod", expected: "b-00000001", dialed: true, joinsOther: true},
	} {
		g := quietGossip(Member{ID: "b-00000002"})
		g.dialed.done = test.dialed
		g.candidates["other"] = &candidate{inJoin: true, admitted: test.joinsOther}
		if err := g.NotifyAlive(node); err == nil {
			t.Errorf("%+v: admitted without evidence", test)
		}
		g.NoteExpected(test.cluster, test.expected)
		dials := len(g.candidateSeeds()) == 1
		if err := g.NotifyAlive(node); dials != test.want || (err == nil) != test.want {
			t.Errorf("%+v: dials the cluster: %v, admission: %v", test, dials, err)
		}
	}
}

func TestPeerWithAnotherClusterNameIsNotAdmitted(t *testing.T) {
	t.Parallel()
	for _, cluster := range []string{"", "theirs"} {
		for name, want := range map[string]bool{"prod": true, "test": false} {
			g := quietGossip(Member{ID: "a-00000001", LowerNameHash: HashClusterName("prod")})
			g.candidates["theirs"] = &candidate{inJoin: true}
			other := Member{ID: "b-00000002", ClusterID: cluster, LowerNameHash: HashClusterName(name)}
			err := g.NotifyAlive(nodeOf(other))
			if (err == nil) != want {
				t.Errorf("a peer with the cluster ID %q and the name %s: %v", cluster, name, err)
			}
		}
	}
}
