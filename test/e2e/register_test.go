package e2e_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// TestRegisterThroughFollower checks that a follower's REGISTERs do not wait for Raft's CommitTimeout, after which an
// idle follower learns of a commit.
func TestRegisterThroughFollower(t *testing.T) {
	const rounds, block, atMost = 6, 50, 2
	const commitTimeout = 70 * time.Millisecond
	c := newWorld(t).cluster(3)
	lead, follow := leader(t, c), follower(t, c)
	conns := map[*supervisor.Peer]*v1Conn{}
	for _, p := range []*supervisor.Peer{lead, follow} {
		conns[p] = fakeNSQD(t, p.TCPAddress(), "nsqd-of-"+p.Name())
	}
	took := map[*supervisor.Peer][]time.Duration{}
	for round := range rounds { // blocks in turn, so that both meet the same machine
		for p, conn := range conns {
			for i := range block {
				began := time.Now()
				conn.mustCall(t, fmt.Sprintf("REGISTER t%d-%d\n", round, i))
				took[p] = append(took[p], time.Since(began))
			}
		}
	}
	of := func(p *supervisor.Peer) time.Duration {
		best := time.Hour // a busy machine makes some blocks slow
		for times := range slices.Chunk(took[p], block) {
			slices.Sort(times)
			best = min(best, times[block/2])
		}
		return best
	}
	direct, forwarded := of(lead), of(follow)
	t.Logf("p50 of REGISTER in the best block: leader %v, follower %v", direct, forwarded)
	if forwarded > max(atMost*direct, direct+commitTimeout/2) {
		t.Errorf("a REGISTER takes %v through a follower and %v through the leader", forwarded, direct)
	}
	if forwarded > atMost*direct {
		overBudget(t, "a REGISTER through a follower takes %v, want at most %v", forwarded, atMost*direct)
	}
}
