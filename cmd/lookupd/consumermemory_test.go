package main

import (
	"testing"
	"time"
)

func TestConsumerMemoryCountsConnectionsUntilTheyAreMeasured(t *testing.T) {
	const base, fit = 10 << 20, 1000
	m, now := &consumerMemory{limit: base + fit*connectionMemory}, time.Now()
	m.update(use{inUse: base}, now)
	if m.isFullWith(fit) || !m.isFullWith(fit+1) {
		t.Fatalf("a burst is not stopped after %d connections", fit)
	}
	for i, step := range []struct {
		after       time.Duration
		collections uint64
		wantFull    bool
	}{
		{0, 1, true},
		{connectionWarmUp / 2, 2, true}, // The connections may not have allocated their memory yet.
		{time.Minute, 2, true},          // Only a collection measures it.
		{time.Minute, 3, false},
	} {
		m.update(use{inUse: base + 1<<20, collections: step.collections}, now.Add(step.after))
		if m.isFull() != step.wantFull {
			t.Errorf("step %d: full is %t", i, !step.wantFull)
		}
	}
	if unlimited := new(consumerMemory); unlimited.isFullWith(1 << 20) {
		t.Error("memory is full without a limit")
	}
}

func TestConsumerLimitKeepsEnoughOfASmallLimit(t *testing.T) {
	const mib = 1 << 20
	for total, want := range map[uint64]uint64{
		1000 * mib: 800 * mib, 100 * mib: 66 * mib, 50 * mib: 32 * mib, 25 * mib: 20 * mib, 1: 1,
	} {
		if got := consumerLimit(total); got != want {
			t.Errorf("of %d bytes: got %d, want %d", total, got, want)
		}
	}
}

func TestLongPollsThatFitASmallLimitAreNotRefused(t *testing.T) {
	const base, polls, perPoll = 9 << 20, 500, 30 << 10
	for _, total := range []uint64{32 << 20, 48 << 20} {
		m := &consumerMemory{limit: consumerLimit(total)}
		m.update(use{inUse: base + polls*perPoll}, time.Now())
		if m.isFullWith(polls) {
			t.Errorf("%d long polls fill %d bytes", polls, total)
		}
		m.update(use{inUse: total * 85 / 100}, time.Now())
		if !m.isFull() {
			t.Errorf("consumers may take the nsqds' share of %d bytes", total)
		}
	}
	if tiny := (&consumerMemory{limit: consumerLimit(24 << 20), inUse: base}); !tiny.isFullWith(polls) {
		t.Error("a burst that cannot fit is not stopped")
	}
}
