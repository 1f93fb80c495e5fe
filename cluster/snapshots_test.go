package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// TestManyCommandsTriggerSnapshot: two hundred commands in a single entry are as much to
// apply again as two hundred entries, of which raft would make a snapshot.
func TestManyCommandsTriggerSnapshot(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		p := startPeer(t, nw, "a", func(c *cluster.Config) {
			c.Snapshots = cluster.SnapshotConfig{Commands: 200, Interval: 20 * time.Millisecond}
		})
		p.waitReady()
		kept := func() string {
			paths, err := filepath.Glob(filepath.Join(p.path, "raft", "snapshots", "*[0-9]", "state.bin")) // not .tmp
			if err != nil {
				t.Fatal(err)
			}
			return strings.Join(paths, " ")
		}
		another := func(than string) {
			t.Helper()
			testutil.Eventually(t, func() error {
				if kept() == than {
					return errors.New("there is none")
				}
				return nil
			})
		}
		create := func(first, n int) {
			var commands []registry.Command
			for i := range n {
				commands = append(commands, registry.CreateTopic{Topic: fmt.Sprint("t", first+i)})
			}
			p.propose(commands...)
		}
		another("") // the cluster format was raised
		before := kept()
		create(0, 150)
		time.Sleep(200 * time.Millisecond) // a snapshot that comes too early would come now
		if now := kept(); now != before {
			t.Errorf("%s after 150 commands", now)
		}
		create(150, 100)
		another(before)
		p.stop()
		if err := os.RemoveAll(filepath.Join(p.path, "state")); err != nil {
			t.Fatal(err)
		}
		p.start()
		p.waitReady()
		if topics, _ := p.topics(); len(topics) != 250 {
			t.Errorf("%d topics after a restart", len(topics))
		}
	})
}

func TestLaggingPeerCatchesUpFromSnapshot(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		leader, followers := leaderOf(t, startCluster(t, nw, 3, func(c *cluster.Config) {
			c.Snapshots = cluster.SnapshotConfig{Threshold: 10, TrailingLogs: 10, Interval: 20 * time.Millisecond}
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
			if got, want := lagging.status(), leader.status(); got.Index != want.Index || got.StateHash != want.StateHash {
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
