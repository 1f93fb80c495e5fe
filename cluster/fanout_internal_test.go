package cluster

import (
	"context"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/registry"
)

func TestFanOutWaitsForEnoughPeersAndStillHearsSlowOnes(t *testing.T) {
	const ms = time.Millisecond
	const timeout, grace = 300 * ms, 50 * ms
	latency := map[registry.NodeID]time.Duration{"fast": 10 * ms, "near": 30 * ms, "slow": 100 * ms, "hung": time.Hour}
	synctest.Test(t, func(t *testing.T) {
		f := newFanOut(t.Context(), slices.Collect(maps.Keys(latency)), timeout,
			func(ctx context.Context, id registry.NodeID) (*peerpb.StatusResponse, error) {
				periodic.Sleep(ctx, latency[id])
				return &peerpb.StatusResponse{}, ctx.Err()
			})
		defer f.close()
		one := func(statuses peerStatuses, _ peerErrors) bool { return len(statuses) > 0 }
		for i, want := range []struct {
			enough             enoughFunc
			took               time.Duration
			responded, unheard int
		}{
			{one, 10*ms + grace, 2, 2},
			{one, 30 * ms, 2, 2}, // The slow and the hung peer have had their grace.
			{one, 30 * ms, 3, 1},
			{everybody, timeout - 120*ms, 3, 0},
		} {
			start := time.Now()
			f.round(want.enough, grace)
			took := time.Since(start)
			if took != want.took || len(f.statuses) != want.responded || len(f.unheard()) != want.unheard {
				t.Errorf("round %d took %v, with responses %v and none yet from %v", i, took, f.statuses, f.unheard())
			}
		}
	})
}
