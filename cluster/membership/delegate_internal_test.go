package membership

import (
	"slices"
	"testing"

	"github.com/hashicorp/memberlist"
)

func nodeOf(m Member) *memberlist.Node {
	m.Address = "127.0.0.1:4162"
	return &memberlist.Node{Name: memberName(m.ID, m.Epoch), Meta: quietGossip(m).NodeMeta(memberlist.MetaMaxSize)}
}

func TestReplacedMemberlistCannotChangeTheMembers(t *testing.T) {
	t.Parallel()
	g := openGossip(t, Member{ID: "a-00000001", ClusterID: "ours"})
	oldList, old := g.list.Load(), g.delegate
	running, dead := nodeOf(Member{ID: "b-00000002"}), nodeOf(Member{ID: "c-00000003"})
	old.NotifyJoin(dead)
	if err := g.Close(); err != nil || !g.listenAgain(t.Context()) {
		t.Fatalf("gossip has not restarted: %v", err)
	}
	if _, found := g.Find("c-00000003"); found {
		t.Fatal("a member of the replaced instance has stayed")
	}
	foreign := nodeOf(Member{ID: "b-00000002", ClusterID: "theirs"}) // Rejecting it would delete the running peer.
	for name, callback := range map[string]func(){
		"NotifyLeave":  func() { old.NotifyLeave(running) },
		"NotifyJoin":   func() { old.NotifyJoin(dead) },
		"NotifyUpdate": func() { old.NotifyUpdate(dead) },
		"NotifyAlive":  func() { _ = old.NotifyAlive(foreign) },
		"NotifyMerge":  func() { _ = old.NotifyMerge([]*memberlist.Node{foreign}) },
		"an exchange":  func() { _, _ = oldList.Join([]string{openGossip(t, Member{ID: "d-00000004"}).Addr()}) },
	} {
		g.delegate.NotifyJoin(running)
		before := g.Alive()
		callback()
		if after := g.Alive(); len(before) != 2 || !slices.Equal(before, after) {
			t.Fatalf("%s has changed the members from %v to %v", name, before, after)
		}
	}
}
