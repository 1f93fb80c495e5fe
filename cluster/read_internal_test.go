package cluster

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
)

func TestBarrierBackoff(t *testing.T) {
	const outage = time.Minute // Then a new leader appears.
	for _, test := range []struct {
		name      string
		leader    registry.NodeID
		failedFor time.Duration
		want      time.Duration
	}{
		{"first failure", "a-00000001", 0, barrierBackoff},
		{"unreachable leader", "a-00000001", newTimeouts(1).failFast, outageBackoff},
		{"no leader", "", 0, outage},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &reader{timeouts: newTimeouts(1), leader: newLeaderWatch(), availability: newAvailability()}
				r.lifetime = t.Context()
				r.leader.set(test.leader)
				if test.failedFor > 0 {
					r.availability.reads.set(errBarrierTimeout, 0)
					time.Sleep(test.failedFor)
				}
				defer time.AfterFunc(outage, func() { r.leader.set("b-00000002") }).Stop()
				start := time.Now()
				r.backOff(context.Background(), r.leader.current())
				if got := time.Since(start); got != test.want {
					t.Errorf("waited %v, want %v", got, test.want)
				}
			})
		})
	}
}
