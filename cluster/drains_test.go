package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/duty"
	"github.com/lookupd/lookupd/internal/nsqapi"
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
	p := startWithDuties(t, func(c *duty.Config) {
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
				if nsqd.BroadcastAddress == "unreachable" || nsqd.RemoteAddress == "" {
					return false, io.EOF
				}
				return nsqd.BroadcastAddress == "empty" && calls > 1, nil
			}
		}
	})
	var drains []registry.Command
	for i, host := range hosts {
		info := registry.ProducerInfo{
			RemoteAddress: "127.0.0.1:5000", BroadcastAddress: host, TCPPort: 4150, HTTPPort: 4151,
		}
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

	hasMessages, mayHavePublisher, unreachable, pings atomic.Bool
	failedProbes                                      atomic.Int64
}

func startDrainedNSQD(t *testing.T, retention time.Duration, more ...func(*duty.Config)) *drainedNSQD {
	t.Helper()
	n := &drainedNSQD{}
	n.peer = startWithDuties(t, func(c *duty.Config) {
		c.DrainInterval, c.DrainRetention = 10*time.Millisecond, retention
		c.EmptyProbe = func(registry.ProducerInfo) func(context.Context) (bool, error) {
			return func(context.Context) (bool, error) {
				switch {
				case n.unreachable.Load():
					n.failedProbes.Add(1)
					return false, nsqapi.ErrNoSample
				case n.mayHavePublisher.Load():
					return false, errors.New("a publisher may be connected")
				}
				return !n.hasMessages.Load(), nil
			}
		}
		connected := time.Now()
		c.LastPing = func(registry.ProducerID) (time.Time, bool) {
			if n.pings.Load() {
				return time.Now(), true
			}
			return connected, true
		}
		for _, configure := range more {
			configure(c)
		}
	})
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
	n.pings.Store(true)
	for _, doubt := range []*atomic.Bool{&n.hasMessages, &n.mayHavePublisher, &n.unreachable} {
		doubt.Store(true)
		n.await(true, 1)
		doubt.Store(false)
		n.await(true, 0)
	}
}

func TestUnreachableNSQDStaysDrainedWithoutASignOfLife(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		inactiveTimeout time.Duration
		suspended       bool
		listed          int
	}{
		"its host was switched off":      {inactiveTimeout: time.Hour},
		"a proxy keeps its connection":   {inactiveTimeout: 200 * time.Millisecond, suspended: true},
		"it sends PINGs to another peer": {inactiveTimeout: 200 * time.Millisecond, listed: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startDrainedNSQD(t, time.Hour, func(c *duty.Config) { c.InactiveTimeout = tt.inactiveTimeout })
			if tt.suspended {
				n.peer.propose(registry.SuspendSession{Session: n.session, Producer: n.info.ID()})
			}
			n.unreachable.Store(true)
			testutil.Eventually(t, func() error {
				if failed := n.failedProbes.Load(); failed < 50 { // These take longer than the short timeouts.
					return fmt.Errorf("only %d probes have failed", failed)
				}
				return nil
			})
			n.await(true, tt.listed)
			n.disconnect()
			err := n.peer.View(func(v *store.View) error {
				if drained := v.IsDrained(n.info.ID()); drained != (tt.listed == 0) {
					return fmt.Errorf("drained = %t after the session has ended", drained)
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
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
