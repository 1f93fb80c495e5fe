package e2e_test

import "testing"

func TestSnapshots(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(3)
	for i := range 50 {
		mustPost(t, c.Peers[i%3].URL("/channel/create?topic="+topicName(i)+"&channel=c"))
	}
	saveStates(t, c)
	mustPost(t, c.Peers[0].URL("/topic/create?topic=after-the-snapshot"))

	t.Run("restart from snapshot and log", func(t *testing.T) {
		p := follower(t, c)
		before := sameState(t, c)
		if err := p.Kill(); err != nil {
			t.Fatal(err)
		}
		w.start(p)
		if after := sameState(t, c); after.Index == before.Index && after.Hash != before.Hash {
			t.Errorf("hash %s at %d, was %s", after.Hash, after.Index, before.Hash)
		}
		if _, err := lookupTopic(within(t, patience), p, "after-the-snapshot"); err != nil {
			t.Error(err)
		}
	})
}
