package e2e_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// newestSnapshot returns the log index of the latest snapshot that a peer has
// on disk, 0 if there is none. Their directories are called term-index-time.
func newestSnapshot(p *supervisor.Peer) uint64 {
	var newest uint64
	directories, _ := filepath.Glob(filepath.Join(p.DataPath(), "raft", "snapshots", "*"))
	for _, dir := range directories {
		var term, index, ms uint64
		if n, _ := fmt.Sscanf(filepath.Base(dir), "%d-%d-%d", &term, &index, &ms); n == 3 && filepath.Ext(dir) != ".tmp" {
			newest = max(newest, index)
		}
	}
	return newest
}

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
