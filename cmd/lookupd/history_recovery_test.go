package main

import (
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/store/raftlog"
)

// In these tests the peer a is recovered, and b and c are what remains of the old cluster.

func TestPeerLeftRunningStaysOutOfTheOldCluster(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		recovered, lost, left := c.peers[0], c.peers[1], c.peers[2]
		lost.kill()
		c.Cut(left.Host)
		time.Sleep(5 * time.Second)
		recovered.recoverAlone()
		startAll(recovered)
		c.Heal()
		left.awaitProblem(api.LevelCrit, "the cluster was recovered from a, without c", "lookupctl reset")
		lost.wantFailedStart(cluster.ErrSuperseded)

		// A peer that does not reach the recovered one gets no vote either.
		c.CutLinks(lost.Host, recovered.Host)
		lost.start()
		time.Sleep(30 * time.Second)
		if lost.serves() || left.serves() {
			t.Fatal("the old cluster has formed again")
		}
		recovered.stop() // This is the advice for a recovery that was a mistake.
		awaitServing(lost, left)
	})
}

func TestOldClusterMeetsARecoveredPeerAtItsNextBoot(t *testing.T) {
	for name, test := range map[string]struct {
		// The recovered peer runs while the others still have a quorum, or for a while before they boot.
		runsBeside bool
		runsBefore time.Duration
		// The last quorum was recorded with a clock that was ahead.
		clockWasAhead bool
		yields        bool
	}{
		"the recovery was never used":     {},
		"the old cluster was cut off":     {runsBeside: true, yields: true},
		"the recovered peer is in use":    {runsBefore: 5 * time.Minute, yields: true},
		"the time of the quorum is wrong": {clockWasAhead: true, yields: true},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(_ *testing.T, c *testCluster) {
				recovered, old := c.peers[0], c.peers[1:]
				time.Sleep(3 * time.Second)
				c.Cut(recovered.Host)
				if recovered.recoverAlone(); test.runsBeside {
					startAll(recovered)
				}
				time.Sleep(10 * time.Second)
				killAll(old...)
				c.Heal()
				if test.clockWasAhead {
					old[0].withLog(func(log *raftlog.Log) { log.NoteQuorum(time.Now().Add(24 * time.Hour)) })
				}
				if !test.runsBeside {
					startAll(recovered)
				}
				time.Sleep(test.runsBefore)
				if test.yields {
					old[0].wantFailedStart(cluster.ErrSuperseded)
					return
				}
				old[0].start()
				time.Sleep(10 * time.Second)
				startAll(old[1])
				awaitServing(old[0])
			})
		})
	}
}
