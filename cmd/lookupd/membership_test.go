package main

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
)

func TestFourthPeerJoins(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.peers[0].must(http.MethodPost, "/topic/create?topic=before", "")
		fourth := c.newPeer("d", "-join=a")
		fourth.start()
		time.Sleep(10 * time.Second) // It must be stable for so long before it votes.
		c.peers[1].awaitVoters(4)
		wantProducers([]*testPeer{fourth}, "before")
		for i := range 20 { // It sees at once what another peer has acknowledged.
			c.peers[i%3].must(http.MethodPost, fmt.Sprint("/topic/create?topic=t", i), "")
			wantProducers([]*testPeer{fourth}, fmt.Sprint("t", i))
		}
		c.connectRaw("nsqd", fourth, "REGISTER through-d")

		id := fourth.nodeID()
		fourth.kill()
		fourth.start()
		if again := fourth.nodeID(); again != id {
			t.Errorf("the ID is %s after a restart, and was %s", again, id)
		}
		c.peers[1].awaitVoters(4)

		fourth.kill()
		fourth.stop()                      // This waits for the killed process to let go of the host.
		fourth = c.newPeer("d", "-join=a") // This one has an empty disk.
		fourth.start()
		pollFor(t, time.Minute, func() error {
			members := slices.DeleteFunc(fourth.status().Peers, func(p api.PeerStatus) bool {
				return p.Name != fourth.name || p.Role == api.RoleJoining
			})
			if len(members) != 1 || members[0].ID == id || members[0].Role != api.RoleVoter {
				return fmt.Errorf("d is %+v after the loss of its disk, want one voter with a new ID", members)
			}
			return nil
		})
	})
}

func TestPeerRestartsFromSnapshotAndLog(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *testCluster) {
		leader, followers := c.leader()
		restarted := followers[0]
		for i := range 50 {
			c.peers[i%2].must(http.MethodPost, fmt.Sprint("/channel/create?channel=c&topic=t", i), "")
		}
		snapshots := func() []string {
			entries, _ := os.ReadDir(filepath.Join(restarted.dataPath, "raft", "snapshots")) // It may not exist yet.
			var names []string
			for _, entry := range entries {
				if filepath.Ext(entry.Name()) != ".tmp" {
					names = append(names, entry.Name())
				}
			}
			return names
		}
		earlier := snapshots()
		const needed, commands = 100_000, 256 // So many commands cause a snapshot, although these change nothing.
		body := `{"delete":[{"topic":"never"}` + strings.Repeat(`,{"topic":"never"}`, commands-1) + `]}`
		for range needed/commands + 1 {
			leader.must(http.MethodPost, api.PathImport, body)
		}
		await(t, "the peer has a new snapshot", func() bool { return !containsAll(earlier, snapshots()) })
		leader.must(http.MethodPost, "/topic/create?topic=after-the-snapshot", "")

		awaitSameState(c.peers)
		restarted.kill()
		restarted.start()
		restarted.awaitReady()
		awaitSameState(c.peers)
		wantProducers(c.peers, "t49")
		wantProducers(c.peers, "after-the-snapshot")
	})
}
