package cluster_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
	"github.com/lookupd/lookupd/store/raftlog"
)

// leftAlone appends entries to a stopped peer's log that no other peer has, as a leader
// does that is cut off.
func leftAlone(t *testing.T, path string, entries int) (last uint64) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, err := datadir.Open(path)
	must(err)
	log, err := dir.OpenLog(raftlog.Config{OnFatal: func(err error) { t.Error(err) }})
	must(err)
	term, last, err := log.LastTermIndex()
	must(err)
	data, err := fsm.EncodeBatch(fsm.Batch{
		Origin: "alone-00000001", Epoch: 1, Number: 1, Commands: []registry.Command{registry.CreateTopic{Topic: "never-committed"}},
	})
	must(err)
	for range entries {
		last++
		must(log.StoreLog(&raft.Log{Index: last, Term: term, Type: raft.LogCommand, Data: data}))
	}
	must(errors.Join(log.Close(), dir.Close()))
	return last
}

// TestSnapshotReplacesTheLog: a peer holds entries that were never committed, and those
// that it needs are gone at the leader. It must follow again, and nobody may see them.
func TestSnapshotReplacesTheLog(t *testing.T) {
	t.Parallel()
	for name, alone := range map[string]int{"log ends before the snapshot": 20, "log ends behind it": 2000} {
		restarts := alone > 1000 // raft cannot go on then
		runInBubble(t, name, func(t *testing.T, nw *memnet.Network) {
			peers := startCluster(t, nw, 3, func(c *cluster.Config) {
				c.Snapshots.TrailingLogs = 1
			})
			leader, followers := leaderOf(t, peers)
			behind := followers[0]
			behind.stop()
			last := leftAlone(t, behind.path, alone)
			another := func() {
				t.Helper()
				if _, err := followers[1].TransferLeadership(asked(t), cluster.TransferHow{}); err != nil {
					t.Fatal(err)
				}
			}
			another() // the entries of its term are others
			for i := range 200 {
				followers[1].propose(registry.CreateTopic{Topic: fmt.Sprint("t", i)})
			}
			_, index := followers[1].propose(registry.CreateTopic{Topic: "last"})
			leader.waitSnapshot()
			followers[1].waitSnapshot()
			another() // the one before still tries to send its first entry
			if index > last == restarts {
				t.Fatalf("the log of %s ends at %d, the others' at %d", behind.cfg.Name, last, index)
			}
			behind.cfg.Join = []string{leader.GossipAddr()}
			ended := make(chan error, 100)
			behind.cfg.OnFatal = func(err error) { ended <- err }
			behind.start()
			if restarts {
				var end error
				testutil.Eventually(t, func() error {
					select {
					case end = <-ended:
						return nil
					default:
					}
					// The old leader's first entry may have come before the snapshot, and removed the others.
					if err := behind.Ready(); err != nil || behind.status().Index < index {
						return fmt.Errorf("it does neither: %w", err)
					}
					return nil
				})
				if errors.Is(end, store.ErrRefused) {
					t.Errorf("it may not start again: %v", end)
				}
				if end != nil {
					behind.stop()
					ended = make(chan error, 100)
					behind.start()
				}
			}
			behind.waitReady()
			testutil.Eventually(t, func() error {
				if n := behind.status().Index; n < index {
					return fmt.Errorf("it is at entry %d, the others at %d", n, index)
				}
				return nil
			})
			_, _ = behind.propose(registry.CreateTopic{Topic: "after"})
			if topics, _ := behind.topics(); len(topics) != 202 {
				t.Errorf("%d topics: %v", len(topics), topics)
			}
			if len(ended) > 0 {
				t.Error(<-ended)
			}
		})
	}
}
