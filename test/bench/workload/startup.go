package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/scenario"
	"github.com/lookupd/lookupd/test/bench/target"
)

// startup measures real nsqds that start. Every sample has new servers.
func (b *Bench) startup(ctx context.Context) error {
	if err := scenario.Missing(); err != nil {
		b.note("NOT RUN: the part startup: " + err.Error())
		return nil
	}
	names := map[scenario.System]string{
		scenario.Lookupd: report.Lookupd, scenario.Baseline: report.Baseline, scenario.NSQLookupd: report.NSQ3,
	}
	for _, s := range scenario.Startups() {
		if !b.Scenarios.MatchString(s.Name) {
			continue
		}
		systems := []scenario.System{scenario.Lookupd}
		if b.Binaries.Baseline != "" {
			systems = append(systems, scenario.Baseline)
		}
		if s.Name != report.LongPoll { // nsqlookupd has no long polls.
			systems = append(systems, scenario.NSQLookupd)
		}
		for range b.Run.Sizes.Rounds {
			for _, system := range systems {
				observations, err := scenario.Run(ctx, scenario.Job{
					Scenario: s.Name, System: system, Binaries: b.Binaries, Dir: b.Dir, Quick: b.Quick,
				})
				if err != nil {
					return err
				}
				key := report.Key{Workload: s.Name, System: names[system], Metric: report.Milliseconds}
				b.Run.Add(key, milliseconds(observations[0].Duration))
			}
			slices.Reverse(systems)
		}
		b.logf("%s", s.Name)
	}
	return nil
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// fleetRestart measures simulated nsqds that all stop, and then all start at once with the topics that they had.
func (b *Bench) fleetRestart(ctx context.Context) error {
	return b.withFleet(func(f *target.Fleet) error {
		targets, err := b.besideNSQ(ctx, f, report.NSQ3, 3)
		if err != nil {
			return err
		}
		for _, t := range targets {
			if err := b.restartFleet(ctx, t); err != nil {
				return fmt.Errorf("%s: %w", t.Name, err)
			}
		}
		b.logf("%s", report.FleetRestart)
		return nil
	})
}

func (b *Bench) restartFleet(ctx context.Context, t *target.Target) error {
	s := b.Run.Sizes
	job := load.Job{Fleet: &load.Fleet{Addresses: t.V1(), NSQDs: s.StormProducers, Topics: report.FleetTopics}}
	// The first start fills the registry and is not measured.
	for round := range 1 + min(s.Rounds, stormRounds) {
		p, err := load.Start(ctx)
		if err != nil {
			return err
		}
		used, start := t.Usage(), time.Now()
		r, err := p.Must(job)
		if err == nil {
			err = knows(ctx, t, s.StormProducers, report.FleetTopics)
		}
		if err == nil && round > 0 {
			add := func(metric string, value float64) {
				b.Run.Add(report.Key{Workload: report.FleetRestart, System: t.Name, Metric: metric}, value)
			}
			add(report.Seconds, time.Since(start).Seconds())
			add(report.CPUSeconds, (t.Usage() - used).Seconds())
			add(report.P50, microseconds(r.P50))
			add(report.P99, microseconds(r.P99))
			add(report.Retried, float64(r.Retried))
			add(report.Accepted, 100*float64(r.Accepted)/float64(s.StormProducers*report.FleetTopics*len(t.Nodes)))
		}
		if err := errors.Join(err, p.Close()); err != nil {
			return err
		}
		if err := errors.Join(knows(ctx, t, 0, 0), pause(ctx, away)); err != nil {
			return err
		}
	}
	return nil
}
