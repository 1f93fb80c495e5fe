package cluster_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func TestRestartOfAnotherPeerLogsNoError(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		logs := map[string]*lockedBuffer{}
		peers := startCluster(t, nw, 3, func(c *cluster.Config) {
			logs[c.Name] = &lockedBuffer{}
			c.Logger = slog.New(slog.NewTextHandler(logs[c.Name], nil))
		})
		leader, followers := leaderOf(t, peers)
		log, restarted := logs[leader.cfg.Name], followers[0]
		before := len(log.String())

		restarted.stop()
		leader.propose(registry.CreateTopic{Topic: "orders"})
		want := `level=WARN msg="cannot replicate the log to a peer, retrying"`
		testutil.Eventually(t, func() error {
			for line := range strings.Lines(log.String()[before:]) {
				if strings.Contains(line, want) && strings.Contains(line, " peer="+string(restarted.ID())) {
					return nil
				}
			}
			return fmt.Errorf("no warning names the peer:\n%s", log.String()[before:])
		})
		restarted.start()
		restarted.waitReady()
		if logged := log.String()[before:]; strings.Contains(logged, "level=ERROR") {
			t.Errorf("the leader has logged an error:\n%s", logged)
		}
	})
}
