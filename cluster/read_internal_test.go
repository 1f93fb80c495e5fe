package cluster

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/testutil"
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

func TestReadsAndBackupsWaitUntilTheReadIndexIsApplied(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleNode(t, 3, 0)
		n.followLeader(peerB, 2)
		n.start(n.index.run)
		n.applyAt(2, registry.RaiseFormat{Format: fsm.NewestFormat})
		n.stubs[peerB].respondWith(readIndexResponse(3))
		if _, err := n.ReadBarrier(shortContext(t)); !errors.Is(err, ErrNoQuorum) {
			t.Errorf("one entry behind, ReadBarrier() = %v", err)
		}
		if _, err := n.Await(t.Context(), Stale); !errors.Is(err, ErrNotReady) {
			t.Errorf("before the first barrier, a stale read returned %v", err)
		}

		n.applyAt(3, registry.Noop{})
		if info, err := n.Await(testContext(t), Linearizable); err != nil || info.Index != 3 || info.Stale {
			t.Errorf("Await() = %+v, %v", info, err)
		}

		n.stubs[peerB].respondWith(readIndexResponse(4))
		if _, err := n.Await(shortContext(t), Linearizable); !errors.Is(err, ErrNoQuorum) {
			t.Errorf("one entry behind, Await() = %v", err)
		}
		if _, _, err := n.Save(shortContext(t), Linearizable); !errors.Is(err, ErrNoQuorum) {
			t.Errorf("one entry behind, Save() = %v", err)
		}
		n.diskFull.set(errDiskFull, 0)
		if _, err := n.Await(shortContext(t), Linearizable); !errors.Is(err, errDiskFull) {
			t.Errorf("with a full disk, Await() = %v", err)
		}
	})
}

func TestStalenessCountsFromTheStartOfTheBarrier(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleFollower(t)
		requests, responses := intercept[*peerpb.ReadIndexRequest](n.stubs[peerB])
		n.start(n.index.run)
		barrier := inBackground(t, func() error { _, err := n.ReadBarrier(t.Context()); return err })
		testutil.Receive(t, requests, "a request")
		sampled := time.Now()
		responses <- readIndexResponse(1)
		must(t, barrier())
		age := time.Since(sampled)
		if info, err := n.Await(t.Context(), Stale); err != nil || !info.Stale || info.StaleFor < age {
			t.Errorf("Await() = %+v, %v, want an age of at least %v", info, err, age)
		}
	})
}
