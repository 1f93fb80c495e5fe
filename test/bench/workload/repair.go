package workload

import (
	"context"
	"errors"
	"fmt"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

// idleRepair measures what -repair-channels costs while no nsqd needs a repair. The two clusters run one after the
// other, because the simulated nsqds cannot tell whose requests they get.
func (b *Bench) idleRepair(ctx context.Context) error {
	for _, c := range []struct {
		name string
		args []string
	}{{report.Lookupd, nil}, {report.Lookupd + report.Repairs, []string{"-repair-channels"}}} {
		err := b.withFleet(func(f *target.Fleet) error {
			t, err := f.LookupdWith(ctx, c.name, target.LookupdConfig{Path: b.Binaries.Lookupd, Args: c.args})
			if err != nil {
				return err
			}
			return b.watchIdleFleet(ctx, t)
		})
		if err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	b.logf("%s", report.IdleFleet)
	return nil
}

func (b *Bench) watchIdleFleet(ctx context.Context, t *target.Target) error {
	var c clients
	defer c.close()
	fleet := &load.Fleet{Addresses: t.V1(), NSQDs: b.Run.Sizes.IdleNSQDs, Topics: report.FleetTopics}
	p, err := c.start(ctx, load.Job{Fleet: fleet})
	if err != nil {
		return err
	}
	// The peers finish verifying the nsqds, and write what the start has left in memory.
	if err := errors.Join(knows(ctx, t, fleet.NSQDs, fleet.Topics), pause(ctx, 2*b.idleWindow())); err != nil {
		return err
	}
	type totals struct{ requests, written float64 }
	read := func() (totals, error) {
		served, servedErr := p.Must(load.Job{CountRequests: true})
		written, err := t.Written()
		return totals{float64(served.Ops), float64(written)}, errors.Join(servedErr, err)
	}
	add := func(metric string, value float64) {
		b.Run.Add(report.Key{Workload: report.IdleFleet, System: t.Name, Metric: metric}, value)
	}
	before, err := read()
	if err != nil {
		return err
	}
	add(report.StartRequests, before.requests)
	for range min(3, b.Run.Sizes.Rounds) {
		if _, err := b.watchIdle(ctx, report.IdleFleet, t); err != nil {
			return err
		}
		after, err := read()
		if err != nil {
			return err
		}
		add(report.Requests, after.requests-before.requests)
		add(report.BytesWritten, after.written-before.written)
		before = after
	}
	return knows(ctx, t, fleet.NSQDs, fleet.Topics)
}
