package store_test

import (
	"fmt"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestHistoryOfTheMembers(t *testing.T) {
	members := func(cluster string, leader registry.NodeID, peers ...registry.NodeID) registry.Members {
		return registry.Members{ClusterID: cluster, Leader: leader, Peers: peers}
	}
	w := newWorld(t)
	w.must(raiseTo(store.ConditionFormat))
	for _, step := range []struct {
		members registry.Members
		result  registry.Result
		history string // history has the new rows, the newest first.
	}{
		{members("x", nodeA, nodeA, nodeB), changed, "[]"},
		{members("x", nodeA, nodeA, nodeB), unchanged, "[]"},
		{members("x", nodeB, nodeA, nodeB), changed, "[leader_elected:b:]"},
		{members("x", nodeB, nodeB, nodeC), changed, "[peer_joined:c: peer_removed:a:10.0.0.1]"},
		{members("x", nodeB, nodeA, nodeB, nodeC), changed, "[peer_joined:a:]"},
		{members("y", nodeC, nodeC), changed, "[cluster_recovered:c:]"},
	} {
		record := func(c *store.Change) registry.Result { return c.RecordMembers(step.members) }
		expect(t, "result", w.do(askedBy("10.0.0.1", record)), step.result)
		w.view(func(v *store.View) error {
			var history []string
			for _, p := range v.Past() {
				if p.First == w.index {
					history = append(history, fmt.Sprintf("%s:%s:%s", p.Kind, p.Member.Name(), p.By))
				}
			}
			stored, _ := v.Members()
			expect(t, "members", stored, step.members)
			expect(t, fmt.Sprint("history of ", step.members), history, step.history)
			return nil
		})
	}
}
