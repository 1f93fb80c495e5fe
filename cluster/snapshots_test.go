package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// waitSnapshot makes the peer take a snapshot of all that is committed.
func (p *testPeer) waitSnapshot() {
	p.t.Helper()
	_, read := p.topics()
	p.RequestSnapshot()
	testutil.Eventually(p.t, func() error {
		if index := p.SnapshotIndex(); index < read.Index {
			return fmt.Errorf("the snapshot of %s ends at %d, before %d", p.cfg.Name, index, read.Index)
		}
		return nil
	})
}

// Raft counts entries, and would take no snapshot of so few. But a restart has to apply every command in them.
func TestManyCommandsTriggerSnapshot(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		const checkInterval = 5 * time.Second
		p := startPeer(t, nw, "a", nil)
		p.waitReady()
		time.Sleep(checkInterval)
		if p.SnapshotIndex() == 0 {
			t.Fatal("no snapshot has followed the rise of the format")
		}
		steps := []struct {
			name     string
			commands int
			want     bool
		}{
			{"busy at 9,999", 9_999, false},
			{"idle at 9,999", 0, false},
			{"busy at 10,000", 1, false},
			{"idle at 10,000", 0, true},
			{"busy at 99,999", 99_999, false},
			{"busy at 100,000", 1, true},
		}
		for i, step := range steps {
			commands := slices.Repeat([]registry.Command{registry.Noop{}}, step.commands)
			if step.commands == 1 {
				commands[0] = registry.CreateTopic{Topic: fmt.Sprint("t", i)}
			}
			before, began := p.SnapshotIndex(), time.Now()
			for part := range slices.Chunk(commands, cluster.MaxProposalCommands) {
				p.propose(part...)
			}
			time.Sleep(checkInterval - time.Since(began))
			if got := p.SnapshotIndex() > before; got != step.want {
				t.Fatalf("%s: a snapshot was taken: %v", step.name, got)
			}
		}
		p.stop()
		if err := os.RemoveAll(filepath.Join(p.path, "state")); err != nil {
			t.Fatal(err)
		}
		startAll(p)
		if topics, _ := p.topics(); !slices.Equal(topics, []string{"t2", "t5"}) {
			t.Errorf("after a restart, the topics are %v", topics)
		}
	})
}

func TestLaggingPeerCatchesUpFromSnapshot(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		leader, followers := leaderOf(t, startCluster(t, nw, 3, func(c *cluster.Config) {
			c.Snapshots = cluster.SnapshotConfig{Threshold: 10, TrailingLogs: 10}
		}))
		lagging := followers[0]
		lagging.stop()
		_, missed := leader.propose(registry.CreateTopic{Topic: "while-away"})
		testutil.Eventually(t, func() error {
			leader.propose(registry.Noop{})
			for _, p := range []*testPeer{leader, followers[1]} {
				if first, err := p.FirstLogIndex(); err != nil || first <= missed {
					return errors.Join(err, fmt.Errorf("%s still has entry %d", p.cfg.Name, missed))
				}
			}
			return nil
		})

		lagging.cfg.Join = []string{leader.GossipAddr()}
		lagging.start()
		testutil.Eventually(t, func() error {
			got, want := lagging.status(), leader.status()
			if got.Index != want.Index || got.StateHash != want.StateHash {
				return fmt.Errorf("hash %s at %d, want %s at %d", got.StateHash, got.Index, want.StateHash, want.Index)
			}
			return nil
		})
	})
}

func TestSurvivorKeepsItsStateAcrossARestart(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		// The long interval rules out all other reasons for a snapshot.
		peers := startCluster(t, nw, 3, func(c *cluster.Config) { c.Snapshots.Interval = time.Hour })
		survivor := peers[0]
		survivor.propose(registry.CreateChannel{Topic: "orders", Channel: "late"})
		survivor.topics() // This waits until the survivor has applied the command.
		peers[1].stop()
		peers[2].stop()
		testutil.Eventually(t, func() error {
			paths, err := filepath.Glob(filepath.Join(survivor.path, "raft", "snapshots", "*[0-9]", "state.bin"))
			if err == nil && len(paths) == 0 {
				return errors.New("the survivor has taken no snapshot")
			}
			return err
		})
		survivor.stop()
		survivor.start()
		var channels []string
		err := survivor.View(func(v *store.View) error { channels = v.Channels("orders"); return nil })
		if err != nil || !slices.Equal(channels, []string{"late"}) {
			t.Errorf("after the restart, the channels are %q, %v", channels, err)
		}
	})
}
