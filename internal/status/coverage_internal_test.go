package status

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestVerifiedNSQDIsNotCoveredWhileItSharesItsOnlyAddress(t *testing.T) {
	state, err := store.CreateState(filepath.Join(t.TempDir(), "state.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = state.Close() })
	coverage := &repairCoverage{
		view:         state.View,
		serving:      func() error { return nil },
		isStrict:     true,
		verification: func(registry.ProducerID) (bool, error) { return true, nil },
		locate: func(_ context.Context, q nsqapi.Query) (nsqapi.Target, error) {
			if q.Sharing.Source != "" {
				return nsqapi.Target{}, fmt.Errorf("details: %w", nsqapi.ErrShared)
			}
			return nsqapi.Target{}, nil
		},
	}
	session := registry.SessionID{Node: "a-00000001", Epoch: 1, Seq: 1}
	nsqd := func(host string) registry.ProducerInfo {
		return registry.ProducerInfo{BroadcastAddress: host, RemoteAddress: "192.0.2.1:5000", TCPPort: 1, HTTPPort: 2}
	}
	for i, step := range []struct {
		change      func(*store.Change)
		unreachable int
	}{
		{func(c *store.Change) { c.OpenSession(session, nsqd("a")) }, 0},
		{func(c *store.Change) { c.OpenSession(session, nsqd("b")) }, 2},
		{func(c *store.Change) { c.CloseSession(session, nsqd("b").ID()) }, 0},
	} {
		err := state.Update(func(c *store.Change) error {
			c.Entry(uint64(i+1), 1, session.Node, 0)
			step.change(c)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		coverage.poll(t.Context())
		got := coverage.report().coverage
		if got.Unreachable != step.unreachable || got.Unchecked != 0 {
			t.Errorf("step %d: got %+v, want %d that are unreachable", i, got, step.unreachable)
		}
		for _, n := range got.First {
			if !n.Shared {
				t.Errorf("step %d: the address of %+v is not marked as shared", i, n)
			}
		}
	}
}

func stateWithNSQDs(t *testing.T, fleet int) *store.State {
	t.Helper()
	state, err := store.CreateState(filepath.Join(t.TempDir(), "state.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = state.Close() })
	err = state.Update(func(c *store.Change) error {
		session := registry.SessionID{Node: "a-00000001", Epoch: 1, Seq: 1}
		c.Entry(1, 1, session.Node, 0)
		for i := range fleet {
			host := fmt.Sprint("192.0.2.", i)
			c.OpenSession(session, registry.ProducerInfo{
				BroadcastAddress: host, RemoteAddress: host + ":5000", TCPPort: 1, HTTPPort: 2,
			})
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return state
}

func TestFirewalledFleetIsRetriedInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fleet = 4 * maxRetriesPerPoll
		state := stateWithNSQDs(t, fleet)
		firewall := errors.New("connection refused")
		coverage := &repairCoverage{
			view:         state.View,
			serving:      func() error { return nil },
			isStrict:     true,
			verification: func(registry.ProducerID) (bool, error) { return false, nil },
			locate: func(context.Context, nsqapi.Query) (nsqapi.Target, error) {
				return nsqapi.Target{}, firewall
			},
		}
		// The first attempts are not spread, and each later poll finds its share of the nsqds reachable.
		for poll := range 5 {
			coverage.poll(t.Context())
			firewall = nil
			if got, want := coverage.report().coverage.Unreachable, fleet-poll*maxRetriesPerPoll; got != want {
				t.Errorf("after poll %d, %d nsqds are unreachable, want %d", poll, got, want)
			}
			time.Sleep(coverageInterval)
		}
	})
}

func TestFirewallThatClosesLaterIsFoundAtAFixedCost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := stateWithNSQDs(t, 200)
		var attempts atomic.Int64
		var firewall error
		coverage := &repairCoverage{
			view:         state.View,
			serving:      func() error { return nil },
			verification: func(registry.ProducerID) (bool, error) { return true, nil },
			locate: func(context.Context, nsqapi.Query) (nsqapi.Target, error) {
				attempts.Add(1)
				return nsqapi.Target{}, firewall
			},
		}
		run := func(period time.Duration) {
			for range period / coverageInterval {
				coverage.poll(t.Context())
				time.Sleep(coverageInterval)
			}
		}
		run(minRecheckAge + 5*recheckInterval)
		if got := attempts.Load(); got != 5 {
			t.Errorf("verified nsqds have caused %d attempts, want one in each of the last 5 intervals", got)
		}
		firewall = errors.New("timeout")
		run(recheckInterval)
		if got := coverage.report().coverage; got.Unreachable != 1 {
			t.Errorf("got %+v, want one nsqd that is unreachable despite its verification", got)
		}
	})
}
