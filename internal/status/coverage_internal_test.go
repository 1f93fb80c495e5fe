package status

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"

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
		got := coverage.report(10)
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
