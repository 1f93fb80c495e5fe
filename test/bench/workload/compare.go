package workload

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

const (
	// roundsPerCluster limits how many rounds share the luck of one pair of clusters.
	roundsPerCluster  = 4
	compareIdleWindow = time.Second
)

// Comparisons lists what Compare must measure.
func Comparisons(s report.Sizes) []report.Comparison {
	return []report.Comparison{
		{Workload: report.FleetWorkload(s.Holders, report.Quiet), Role: report.Follower, Metric: report.Rate},
		{Workload: report.FleetWorkload(s.FleetNSQDs[1], report.Writes), Role: report.Follower, Metric: report.Rate},
		{Workload: report.RegisterWorkload(1), Role: report.Leader, Metric: report.Rate},
		{Workload: report.RegisterWorkload(1), Role: report.Follower, Metric: report.Rate},
		{Workload: report.RegisterWorkload(64), Metric: report.Rate},
		{Workload: report.RegisterWorkload(256), Metric: report.Rate},
		{Workload: report.IdleCluster, Metric: report.Percent},
		{Workload: report.Kill, Metric: report.Gap},
		{Workload: report.Freeze, Metric: report.Gap},
	}
}

// Compare measures lookupd and the baseline in alternating rounds. It starts new clusters every few rounds.
func (b *Bench) Compare(ctx context.Context) error {
	rounds := b.Run.Sizes.Rounds
	defer func() { b.Run.Sizes.Rounds = rounds }()
	for done := 0; done < rounds; done += roundsPerCluster {
		b.Run.Sizes.Rounds = min(roundsPerCluster, rounds-done) // The workloads take their rounds from here.
		b.logf("rounds %d to %d of %d", done+1, done+b.Run.Sizes.Rounds, rounds)
		err := b.withFleet(func(f *target.Fleet) error {
			targets, err := b.lookupds(ctx, f)
			if err != nil {
				return err
			}
			if done/roundsPerCluster%2 == 1 {
				slices.Reverse(targets)
			}
			return b.compareClusters(ctx, targets)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// compareClusters runs every workload. Registrations come last, because they leave the faster build with more state.
func (b *Bench) compareClusters(ctx context.Context, targets []*target.Target) error {
	s := b.Run.Sizes
	if err := b.fleetLookups(ctx, targets, s.Holders, report.Quiet); err != nil {
		return err
	}
	if err := pause(ctx, 2*away); err != nil { // The peers remove the nsqds, and write that to disk.
		return err
	}
	for range s.Rounds {
		if _, err := b.watchIdleFor(ctx, report.IdleCluster, compareIdleWindow, targets...); err != nil {
			return err
		}
	}
	b.logf("%s", report.IdleCluster)
	for _, fault := range []string{report.Kill, report.Freeze} {
		order := slices.Clone(targets)
		for range s.Rounds {
			for _, t := range order {
				outage, err := failLeader(ctx, t, fault)
				if err != nil {
					return fmt.Errorf("%s, %s: %w", fault, t.Name, err)
				}
				b.Run.Add(report.Key{Workload: fault, System: t.Name, Metric: report.Gap}, milliseconds(outage.Gap))
			}
			slices.Reverse(order)
		}
		b.logf("%s", fault)
	}
	if err := b.fleetLookups(ctx, targets, s.FleetNSQDs[1], report.Writes); err != nil {
		return err
	}
	for _, sessions := range []int{1, 64, 256} {
		if err := waitIdle(ctx, targets...); err != nil {
			return err
		}
		if err := b.registerFrom(ctx, sessions, targets); err != nil {
			return err
		}
	}
	return nil
}
