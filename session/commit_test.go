package session_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

// overloadedCluster refuses the next proposal after refuseNext is set.
type overloadedCluster struct {
	*fake
	refuseNext atomic.Bool
}

func (c *overloadedCluster) Propose(ctx context.Context, cmds ...registry.Command) ([]registry.Result, uint64, error) {
	if c.refuseNext.Swap(false) {
		return nil, 0, cluster.ErrOverloaded
	}
	return c.fake.Propose(ctx, cmds...)
}

func TestFailedProposalGetsNoOKAndIsRetried(t *testing.T) {
	t.Parallel()
	run(t, func(t *testing.T, f *fake) {
		overloaded := &overloadedCluster{fake: f}
		c := openSession(t, startManager(t, session.Config{Cluster: overloaded}), "h")
		overloaded.refuseNext.Store(true)
		check(t, "register", func() error { return c.Register("t", "") }, session.ErrUnavailable, limit)
		if err := c.Register("u", ""); err != nil {
			t.Errorf("the next REGISTER: %v", err)
		}
		wantLog(t, f, "open/1, +t, +u")
	})
}
