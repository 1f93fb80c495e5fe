package workload

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

// missPasses is how often a sample changes and looks up all topics. It is even, so a sample undoes its changes.
const missPasses = 10

// cacheMisses measures the CPU time of lookups that no response cache can serve.
func (b *Bench) cacheMisses(ctx context.Context, targets []*target.Target, nsqds int) error {
	name, order := report.FleetWorkload(nsqds, report.Misses), slices.Clone(targets)
	for range b.Run.Sizes.Rounds {
		for _, t := range order {
			used, err := sampleMisses(ctx, t, nsqds)
			if err != nil {
				return fmt.Errorf("%s, %s: %w", name, t.Name, err)
			}
			b.Run.Add(report.Key{Workload: name, System: lookupSystem(t), Metric: report.CPU}, microseconds(used))
		}
		slices.Reverse(order)
	}
	b.logf("%s", name)
	return nil
}

// sampleMisses returns the mean CPU time of the first lookup of a topic after an nsqd has joined or left it.
func sampleMisses(ctx context.Context, t *target.Target, nsqds int) (time.Duration, error) {
	if err := t.Settle(ctx); err != nil {
		return 0, err
	}
	// This nsqd does not serve /info, so each of its commands waits for the commit.
	extra, err := load.OpenSession(ctx, lookupServer(t).V1, "127.0.0.1")
	if err != nil {
		return 0, err
	}
	defer extra.Close()
	sweeper := load.NewSweeper(load.Get{
		Addresses: []string{lookupServer(t).HTTP}, Connections: fleetConnections,
		Path: lookupPath, Topics: fleetTopics, Contains: perProducer,
	})
	defer sweeper.Close()
	if r := sweeper.Sweep(nsqds); r.Failed > 0 {
		return 0, fmt.Errorf("connect: %s", r.FirstError)
	}
	var used time.Duration
	for pass := range missPasses {
		change, want := extra.Unregister, nsqds
		if pass%2 == 0 {
			change, want = func(topic string) error { return extra.Register(topic, "") }, nsqds+1
		}
		for topic := range fleetTopics {
			if err := change(load.Topic(topic)); err != nil {
				return 0, err
			}
		}
		if err := waitIdle(ctx, t); err != nil {
			return 0, err
		}
		before := t.Usage()
		if r := sweeper.Sweep(want); r.Failed > 0 {
			return 0, fmt.Errorf("%d lookups failed: %s", r.Failed, r.FirstError)
		}
		// The kernel adds a running thread's time to the clock only at the next tick, or when the thread sleeps.
		time.Sleep(time.Millisecond)
		used += t.Usage() - before
	}
	return used / (missPasses * fleetTopics), nil
}
