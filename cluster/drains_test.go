package cluster_test

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// Each probe blocks until all have started, so probing one nsqd after the other would never finish.
func TestLeaderProbesConcurrentlyAndFinishesOnlyEmptyNSQDs(t *testing.T) {
	t.Parallel()
	hosts := []string{"empty", "full", "unreachable"}
	var started atomic.Int64
	all := make(chan struct{})
	p := startCluster(t, 1, func(c *cluster.Config) {
		c.DrainInterval = 10 * time.Millisecond
		c.EmptyProbe = func(nsqd registry.ProducerInfo) func(context.Context) (bool, error) {
			calls := 0
			return func(ctx context.Context) (bool, error) {
				if calls++; started.Add(1) == int64(len(hosts)) {
					close(all)
				}
				select {
				case <-all:
				case <-ctx.Done():
				}
				if nsqd.BroadcastAddress == "unreachable" {
					return false, io.EOF
				}
				return nsqd.BroadcastAddress == "empty" && calls > 1, nil
			}
		}
	})[0]
	var drains []registry.Command
	for i, host := range hosts {
		info := registry.ProducerInfo{BroadcastAddress: host, TCPPort: 4150, HTTPPort: 4151}
		session := registry.SessionID{Node: p.ID(), Epoch: p.Epoch(), Seq: uint64(i + 1)}
		p.propose(registry.OpenSession{Session: session, Producer: info})
		drains = append(drains, registry.SetDrain{Producer: info.ID(), On: true})
	}
	testutil.Eventually(t, func() error { // Drains are refused until the leader has raised the format.
		_, _, err := p.Propose(t.Context(), drains...)
		return err
	})
	testutil.Eventually(t, func() error {
		return p.View(func(v *store.View) error {
			if left := v.Drains(); len(left) != 2 || left[0].Producer != "full:4150" {
				return fmt.Errorf("still draining: %v", left)
			}
			return nil
		})
	})
}
