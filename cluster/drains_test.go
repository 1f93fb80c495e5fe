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
	p.waitFormat()
	p.propose(drains...)
	testutil.Eventually(t, func() error {
		return p.View(func(v *store.View) error {
			if left := v.Drains(); len(left) != 2 || left[0].Producer != "full:4150" {
				return fmt.Errorf("still draining: %v", left)
			}
			return nil
		})
	})
}

// drainedNSQD is an nsqd that a single peer has drained, and whose probe a test controls.
type drainedNSQD struct {
	peer    *testPeer
	info    registry.ProducerInfo
	session registry.SessionID

	hasMessages, unreachable atomic.Bool
}

func startDrainedNSQD(t *testing.T, retention time.Duration) *drainedNSQD {
	t.Helper()
	n := &drainedNSQD{}
	n.peer = startCluster(t, 1, func(c *cluster.Config) {
		c.DrainInterval, c.DrainRetention = 10*time.Millisecond, retention
		c.EmptyProbe = func(registry.ProducerInfo) func(context.Context) (bool, error) {
			return func(context.Context) (bool, error) {
				if n.unreachable.Load() {
					return false, io.EOF
				}
				return !n.hasMessages.Load(), nil
			}
		}
	})[0]
	n.peer.waitFormat()
	n.connect("first")
	n.peer.propose(registry.SetDrain{Producer: n.info.ID(), On: true})
	n.await(true, 0)
	return n
}

func (n *drainedNSQD) connect(hostname string) {
	n.info = registry.ProducerInfo{BroadcastAddress: "nsqd", Hostname: hostname, TCPPort: 4150, HTTPPort: 4151}
	n.session = registry.SessionID{Node: n.peer.ID(), Epoch: n.peer.Epoch(), Seq: n.session.Seq + 1}
	n.peer.propose(registry.OpenSession{Session: n.session, Producer: n.info},
		registry.Register{Session: n.session, Producer: n.info.ID(), Topic: "orders"})
}

func (n *drainedNSQD) disconnect() {
	n.peer.propose(registry.CloseSession{Session: n.session, Producer: n.info.ID()})
}

// await waits until the address has a mark or not, and a lookup returns this many nsqds.
func (n *drainedNSQD) await(marked bool, listed int) {
	n.peer.t.Helper()
	testutil.Eventually(n.peer.t, func() error {
		return n.peer.View(func(v *store.View) error {
			if topic, _ := v.Topic("orders"); v.Draining(n.info.ID()) != marked || len(topic.Producers) != listed {
				return fmt.Errorf("marked = %v, listed = %d", v.Draining(n.info.ID()), len(topic.Producers))
			}
			return nil
		})
	})
}

func TestDrainedNSQDIsListedUnlessKnownToBeEmpty(t *testing.T) {
	t.Parallel()
	n := startDrainedNSQD(t, time.Hour)
	for _, doubt := range []*atomic.Bool{&n.hasMessages, &n.unreachable} {
		doubt.Store(true)
		n.await(true, 1)
		doubt.Store(false)
		n.await(true, 0)
	}
}

func TestDrainSurvivesRestartButNotAnotherHost(t *testing.T) {
	t.Parallel()
	n := startDrainedNSQD(t, time.Hour)
	n.disconnect()
	n.connect("first")
	n.hasMessages.Store(true)
	n.await(true, 1)
	n.hasMessages.Store(false)
	n.await(true, 0)

	n.disconnect()
	n.connect("second")
	n.await(false, 1)
}

func TestDrainExpiresOnlyAfterNSQDHasLeft(t *testing.T) {
	t.Parallel()
	n := startDrainedNSQD(t, time.Nanosecond)
	n.disconnect()
	n.await(false, 0)
}
