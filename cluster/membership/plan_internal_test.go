package membership

import (
	"strings"
	"testing"

	"github.com/lookupd/lookupd/registry"
)

func TestPlan(t *testing.T) {
	fresh := func(expect int, ids ...registry.NodeID) (all []Member) {
		for _, id := range ids {
			all = append(all, Member{ID: id, Expect: expect})
		}
		return all
	}
	for name, test := range map[string]struct {
		expect int
		join   string
		others []Member
		want   string
	}{
		"alone":                       {0, "", nil, "create b-00000001"},
		"the first":                   {1, "", nil, "create b-00000001"},
		"a cluster of one, with join": {1, "a", nil, "no member of a cluster answers at -join=a; to create a cluster with this peer, start it without -join; a: refused"},
		"whose join leads to itself":  {1, "self", fresh(1, "a-00000001"), "create b-00000001"},
		"that found a cluster":        {1, "self", []Member{{ID: "a-00000001", ClusterID: "x"}}, "join a-00000001"},
		"which may only join":         {0, "self", nil, "no member of a cluster answers at -join=self; a: refused"},
		"three":                       {3, "a,b,c", fresh(3, "a-00000001", "c-00000001"), "create a-00000001 b-00000001 c-00000001"},
		"five":                        {3, "a,b,c,d,e", fresh(3, "e-00000001", "d-00000001", "c-00000001", "a-00000001"), "create a-00000001 b-00000001 c-00000001"},
		"six that are not all there":  {3, "a,b,c,d,e,f", fresh(3, "a-00000001", "c-00000001"), "-bootstrap-expect=3 is no majority of 6 peers, so two clusters could form: start all with -bootstrap-expect=4; a: refused"},
		"six, found through one":      {3, "a", fresh(3, "a-00000001", "c-00000001", "d-00000001", "e-00000001", "f-00000001"), "-bootstrap-expect=3 is no majority of 6 peers, so two clusters could form: start all with -bootstrap-expect=4; a: refused"},
		"others that only join":       {3, "a", append(fresh(3, "a-00000001", "c-00000001"), fresh(0, "d-00000001", "e-00000001", "f-00000001")...), "create a-00000001 b-00000001 c-00000001"},
		"a cluster":                   {2, "a,b", append(fresh(2, "a-00000001"), Member{ID: "c-00000001", ClusterID: "x"}), "join c-00000001"},
		"two clusters":                {2, "a,b", []Member{{ID: "a-00000001", ClusterID: "x"}, {ID: "c-00000001", ClusterID: "y"}}, "the peers in -join belong to two clusters. Name only those of one: x (a) and y (c); a: refused"},
	} {
		t.Run(name, func(t *testing.T) {
			g := quietGossip(Member{ID: "b-00000001", Expect: test.expect})
			if test.join != "" {
				g.cfg.Join = strings.Split(test.join, ",")
			}
			g.dialed.absent = []string{"a: refused"}
			for _, m := range test.others {
				g.members[string(m.ID)] = m
			}
			if plan := g.Plan(); test.join != "" && plan.Create != nil {
				t.Errorf("creates %v before it has looked for a cluster", plan.Create)
			}
			g.dialed.done, g.dialed.alone = true, test.join == "self"
			plan, got := g.Plan(), ""
			for _, m := range plan.Join {
				got += "join " + string(m.ID)
			}
			if len(plan.Create) > 0 {
				got = "create"
			}
			for _, id := range plan.Create {
				got += " " + string(id)
			}
			if err := plan.Waiting; err != nil {
				got += err.Error()
			}
			if got != test.want {
				t.Errorf("%s\nwant %s", got, test.want)
			}
		})
	}
}

func TestNoClusterIsCreatedWithoutEnoughDistinctPeers(t *testing.T) {
	t.Parallel()
	for want, others := range map[string][]registry.NodeID{
		"found 2 of 3 expected peers": {"b-00000001"},
		"two peers are named b":       {"b-00000001", "b-00000002"},
	} {
		g := quietGossip(Member{ID: "a-00000001", Expect: 3})
		g.dialed.done = true
		for _, id := range others {
			g.NotifyJoin(nodeOf(Member{ID: id, Expect: 3}))
		}
		if plan := g.Plan(); plan.Create != nil || !strings.Contains(plan.Waiting.Error(), want) {
			t.Errorf("with %v: %+v, want %q", others, plan, want)
		}
	}
}
