package cluster

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/internal/testutil"
)

// slowApplication needs some time to stop.
type slowApplication struct {
	nopApplication
	running chan struct{}
	stopped atomic.Bool
}

func (a *slowApplication) Run(ctx context.Context) {
	close(a.running)
	<-ctx.Done()
	time.Sleep(50 * time.Millisecond)
	a.stopped.Store(true)
}

func TestApplicationRunsFromStartUntilClose(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleNode(t, 3, 0)
		must(t, n.Close())
		must(t, n.joiner.setCluster(testClusterID, n.raft.voters()))
		next, app := New(n.cfg), &slowApplication{running: make(chan struct{})}
		t.Cleanup(func() { must(t, next.Close()) })
		must(t, next.Open())
		resp := &peerpb.StatusResponse{}
		must(t, n.stubs[peerB].call(&peerpb.StatusRequest{}, resp))
		if !resp.Unavailable || resp.Version != "" {
			t.Errorf("before Start, another peer gets {%v}", resp)
		}
		next.Start(app)
		testutil.Receive(t, app.running, "the application to run")
		must(t, next.Close())
		if !app.stopped.Load() {
			t.Error("Close has not waited for the application")
		}
	})
}
