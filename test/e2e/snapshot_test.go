package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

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

// writeEntries changes the registry, each through its own peer, so that every
// change is a log entry of its own: a batch holds what one peer has at once.
func writeEntries(t *testing.T, peers []*supervisor.Peer, entries int) {
	t.Helper()
	began := time.Now()
	errs := make(chan error, len(peers))
	each := entries / len(peers)
	for i, p := range peers {
		conn := fakeNSQD(t, p.TCPAddress(), fmt.Sprintf("writer%d.example", i))
		go func() {
			errs <- errors.Join(toggle(within(t, 10*patience), conn, each), conn.Close())
		}()
	}
	for range peers {
		if err := <-errs; err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("%d changes through %d peers in %v", entries, len(peers), time.Since(began).Round(time.Millisecond))
}

// toggle registers and unregisters a channel, n changes in all.
func toggle(ctx context.Context, conn *v1Conn, n int) error {
	for i := range n {
		command := "REGISTER busy c\n"
		if i%2 == 1 {
			command = "UNREGISTER busy c\n"
		}
		if err := conn.commit(ctx, command); err != nil {
			return fmt.Errorf("change %d: %w", i, err)
		}
	}
	return nil
}

func TestSnapshots(t *testing.T) {
	t.Parallel()
	const trailingLogs = 20480 // The number of entries that lookupd keeps behind a snapshot.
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
		if after := sameState(t, c); after.Index == before.Index && after.StateHash != before.StateHash {
			t.Errorf("hash %s at %d, was %s", after.StateHash, after.Index, before.StateHash)
		}
		if _, err := lookupTopic(within(t, patience), p, "after-the-snapshot"); err != nil {
			t.Error(err)
		}
	})
	t.Run("lagging peer gets a snapshot", func(t *testing.T) {
		p := follower(t, c)
		stopped := sameState(t, c).Index
		if err := p.Kill(); err != nil {
			t.Fatal(err)
		}
		writeEntries(t, c.Running(), trailingLogs+100)
		mustPost(t, c.Running()[0].URL("/topic/create?topic=while-away"))
		// The entries that p needs are gone once the leader has a late enough snapshot.
		saveStates(t, &supervisor.Cluster{Peers: c.Running()})
		for _, other := range c.Running() {
			if newest := newestSnapshot(other); newest <= stopped+trailingLogs {
				t.Fatalf("%s has a snapshot at %d, want one after %d", other.Name(), newest, stopped+trailingLogs)
			}
		}
		w.start(p)
		if _, err := lookupTopic(within(t, patience), p, "while-away"); err != nil {
			t.Error(err)
		}
		if newest := newestSnapshot(p); newest <= stopped {
			t.Errorf("newest snapshot of %s at %d: it was not sent one", p.Name(), newest)
		}
		sameState(t, c)
	})
}
