package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// gate is a log that makes raft wait while it is locked: so all of raft hangs, but for its heartbeats.
type gate struct {
	slog.Handler
	*sync.RWMutex
	raft bool
}

func (g gate) Enabled(context.Context, slog.Level) bool { return true }

func (g gate) Handle(context.Context, slog.Record) error {
	if g.raft {
		g.RLock()
		defer g.RUnlock()
	}
	return nil
}

func (g gate) WithAttrs(attrs []slog.Attr) slog.Handler {
	g.raft = g.raft || slices.ContainsFunc(attrs, func(a slog.Attr) bool { return a.Value.String() == "raft" })
	return g
}

// A leader whose raft hangs keeps its followers by its heartbeats. It must leave them to another peer.
func TestStuckLeaderIsReplaced(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		locks := map[string]*sync.RWMutex{}
		peers := startCluster(t, nw, 3, func(c *cluster.Config) {
			locks[c.Name] = &sync.RWMutex{}
			c.Logger = slog.New(gate{slog.DiscardHandler, locks[c.Name], false})
			fatal := c.OnFatal
			c.OnFatal = func(err error) {
				if !errors.Is(err, cluster.ErrStuck) { // it is, for long on a busy machine
					fatal(err)
				}
			}
		})
		leader, followers := leaderOf(t, peers)
		lock := locks[leader.cfg.Name]
		lock.Lock()
		release := sync.OnceFunc(lock.Unlock)
		defer release()
		leader.HandOver(t.Context()) // makes raft say something

		testutil.Eventually(t, func() error {
			if leader.Works() == nil {
				return errors.New("it says that it works")
			}
			return leader.Alive()
		})
		if s := followers[0].status(); s.State == api.StateHealthy {
			t.Errorf("status says: %s", s.Sentence)
		}
		testutil.Eventually(t, func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, _, err := followers[0].Propose(ctx, registry.CreateTopic{Topic: "orders"})
			return err
		})
		if name := followers[0].Leader(); name == leader.cfg.Name {
			t.Errorf("%s still leads", name)
		}

		release()
		testutil.Eventually(t, func() error {
			if err := leader.Works(); err != nil {
				return err
			}
			if s := followers[0].status(); s.State != api.StateHealthy {
				return fmt.Errorf("status says: %s", s.Sentence)
			}
			return nil
		})
		if topics, _ := leader.topics(); !slices.Equal(topics, []string{"orders"}) {
			t.Errorf("topics %v", topics)
		}
	})
}
