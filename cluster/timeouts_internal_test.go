package cluster

import (
	"testing"
)

func TestTimeoutsKeepTheirOrder(t *testing.T) {
	for _, factor := range []float64{0.5, 1, 3, 10} {
		d := newTimeouts(factor)
		for problem, ok := range map[string]bool{
			"idle followers probe their leader":         2*d.idleAppend < d.failover.silence,
			"a request of Raft ends within the lease":   d.raftRPC > d.raft,
			"a follower's round outlasts its barrier":   2*d.round <= d.barrier,
			"a slow attempt to commit counts as stuck":  d.forward < stuckChecks*d.watchdog,
			"a transfer ends before its election could": d.transfer > d.raft,
		} {
			if !ok {
				t.Errorf("factor %v: %s", factor, problem)
			}
		}
	}
}
