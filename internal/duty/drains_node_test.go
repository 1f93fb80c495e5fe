package duty_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// Each probe blocks until all have started, so probing one nsqd after the other would never finish.
func TestLeaderProbesConcurrentlyAndFinishesOnlyEmptyNSQDs(t *testing.T) {
	t.Parallel()
	runLeader(t, func(_ *testing.T, l *leader) {
		hosts := []string{"empty", "full", "unreachable"}
		var started atomic.Int64
		all := make(chan struct{})
		l.cfg.EmptyProbe = func(nsqd registry.ProducerInfo) func(context.Context) (bool, error) {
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
		l.start()
		var drains []registry.Command
		for _, host := range hosts {
			drains = append(drains, registry.SetDrain{Producer: l.connect(nsqdAt(host), "orders").Producer, On: true})
		}
		l.propose(drains...)
		l.eventually(func(v *store.View) error {
			if left := v.Drains(); len(left) != 2 || left[0].Producer != "full:4150" {
				return fmt.Errorf("still draining: %v", left)
			}
			return nil
		})
	})
}

// drainedNSQD is an nsqd that a leader has drained, and whose probe a test controls.
type drainedNSQD struct {
	*leader
	registration registry.Register

	hasMessages, mayHavePublisher, unreachable, pings atomic.Bool
}

// startAndDrain starts the leader, and waits until it has drained nsqd.
func (l *leader) startAndDrain() *drainedNSQD {
	l.t.Helper()
	n := &drainedNSQD{leader: l}
	l.cfg.EmptyProbe = func(registry.ProducerInfo) func(context.Context) (bool, error) {
		return func(context.Context) (bool, error) {
			switch {
			case n.unreachable.Load():
				return false, nsqapi.ErrNoSample
			case n.mayHavePublisher.Load():
				return false, errors.New("a publisher may be connected")
			}
			return !n.hasMessages.Load(), nil
		}
	}
	connected := time.Now()
	l.cfg.LastPing = func(registry.ProducerID) (time.Time, bool) {
		if n.pings.Load() {
			return time.Now(), true
		}
		return connected, true
	}
	l.start()
	n.registration = l.connect(nsqd, "orders")
	l.propose(registry.SetDrain{Producer: nsqd.ID(), On: true})
	n.await(true, 0)
	return n
}

// reconnect replaces the session with one of a host that has the same address.
func (n *drainedNSQD) reconnect(hostname string) {
	n.t.Helper()
	n.disconnect(n.registration)
	next := nsqd
	next.Hostname = hostname
	n.registration = n.connect(next, "orders")
}

// await waits until the address has a mark or not, and a lookup returns this many nsqds.
func (n *drainedNSQD) await(marked bool, listed int) {
	n.t.Helper()
	n.eventually(func(v *store.View) error {
		if topic, _ := v.Topic("orders"); v.Draining(nsqd.ID()) != marked || len(topic.Producers) != listed {
			return fmt.Errorf("marked = %v, listed = %d", v.Draining(nsqd.ID()), len(topic.Producers))
		}
		return nil
	})
}

func TestDrainedNSQDIsListedUnlessKnownToBeEmpty(t *testing.T) {
	t.Parallel()
	runLeader(t, func(_ *testing.T, l *leader) {
		n := l.startAndDrain()
		n.pings.Store(true)
		for _, doubt := range []*atomic.Bool{&n.hasMessages, &n.mayHavePublisher, &n.unreachable} {
			doubt.Store(true)
			n.await(true, 1)
			doubt.Store(false)
			n.await(true, 0)
		}
	})
}

func TestUnreachableNSQDStaysDrainedWithoutASignOfLife(t *testing.T) {
	t.Parallel()
	const outlastsTimeout = inactiveTimeout + inactiveTimeout/4 + 3*drainInterval
	for name, tt := range map[string]struct {
		unreachableFor time.Duration
		suspended      bool
		listed         int
	}{
		"its host was switched off":      {unreachableFor: inactiveTimeout},
		"a proxy keeps its connection":   {unreachableFor: outlastsTimeout, suspended: true},
		"it sends PINGs to another peer": {unreachableFor: outlastsTimeout, listed: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runLeader(t, func(_ *testing.T, l *leader) {
				n := l.startAndDrain()
				if tt.suspended {
					l.propose(registry.SuspendSession{Session: n.registration.Session, Producer: nsqd.ID()})
				}
				n.unreachable.Store(true)
				time.Sleep(tt.unreachableFor)
				n.await(true, tt.listed)
				l.disconnect(n.registration)
				l.check(func(v *store.View) error {
					if drained := v.IsDrained(nsqd.ID()); drained != (tt.listed == 0) {
						return fmt.Errorf("drained = %t after the session has ended", drained)
					}
					return nil
				})
			})
		})
	}
}

func TestDrainSurvivesRestartButNotAnotherHost(t *testing.T) {
	t.Parallel()
	runLeader(t, func(_ *testing.T, l *leader) {
		n := l.startAndDrain()
		n.reconnect(nsqd.Hostname)
		n.hasMessages.Store(true)
		n.await(true, 1)
		n.hasMessages.Store(false)
		n.await(true, 0)

		n.reconnect("second")
		n.await(false, 1)
	})
}

func TestLateProbeDoesNotChangeANewerDrain(t *testing.T) {
	t.Parallel()
	runLeader(t, func(t *testing.T, l *leader) {
		probes := make(chan chan bool) // Each probe sends a channel, on which it waits for its result.
		l.cfg.EmptyProbe = func(registry.ProducerInfo) func(context.Context) (bool, error) {
			return func(ctx context.Context) (bool, error) {
				result := make(chan bool, 1)
				for next := probes; ; {
					select {
					case next <- result:
						next = nil
					case empty := <-result:
						return empty, nil
					case <-ctx.Done():
						return false, ctx.Err()
					}
				}
			}
		}
		nextProbe := func() chan bool { return testutil.Receive(t, probes, "a probe") }
		drain := func(on bool) registry.Command {
			return registry.Asked{Command: registry.SetDrain{Producer: nsqd.ID(), On: on}, By: "10.0.0.1"}
		}
		l.start()
		l.connect(nsqd, "orders")
		l.propose(drain(true))
		nextProbe() <- true // This finishes the drain.

		late := nextProbe()
		l.propose(drain(false), drain(true))
		late <- false // This would start the finished drain again.
		nextProbe()
		l.check(func(v *store.View) error {
			for _, e := range v.Past() {
				if e.Kind == registry.NSQDUndrained && e.By == "" {
					return fmt.Errorf("the leader has ended the operator's new drain at index %d", e.Last)
				}
			}
			return nil
		})
	})
}
