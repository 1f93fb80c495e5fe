package cluster_test

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
)

// A peer without a leader has not seen a change yet: the next leader is the change. The first
// leader that it finds is none.
func TestLeaderChangesAreCountedOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		var logs [2]bytes.Buffer
		var metrics [2]*prometheus.Registry
		started := 0
		peers := startCluster(t, nw, len(logs), func(c *cluster.Config) {
			c.Logger = slog.New(slog.NewTextHandler(&logs[started], nil))
			metrics[started] = prometheus.NewRegistry()
			c.Metrics = cluster.NewMetrics(metrics[started])
			started++
		})
		leader, followers := leaderOf(t, peers)
		leader.stop()
		testutil.Eventually(t, func() error {
			if followers[0].HasLeader() {
				return errors.New(followers[0].Leader())
			}
			return nil
		})
		followers[0].stop()
		for i, p := range peers {
			changes := strings.Count(logs[i].String(), `msg="leader changed"`)
			lost := strings.Count(logs[i].String(), " to=none")
			if p == followers[0] && lost == 0 {
				t.Errorf("%s never lost its leader:\n%s", p.cfg.Name, logs[i].String())
			}
			if counted := counter(t, metrics[i], "lookupd_raft_leader_changes_total"); int(counted) != changes-lost-1 {
				t.Errorf("%s counts %v changes:\n%s", p.cfg.Name, counted, logs[i].String())
			}
		}
	})
}

func counter(t *testing.T, from prometheus.Gatherer, name string) float64 {
	t.Helper()
	families, err := from.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetCounter().GetValue()
		}
	}
	t.Fatalf("no %s", name)
	return 0
}
