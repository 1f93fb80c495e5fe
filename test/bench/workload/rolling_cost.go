package workload

import (
	"context"
	"errors"
	"fmt"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

// costFraction is the inverse of the share of the fleet that rollingCost restarts. The load is steady, so the rest
// would only take time.
const costFraction = 5

// rollingCost measures the CPU time of a lookup during a rolling restart. Each system gets one sample.
func (b *Bench) rollingCost(ctx context.Context) error {
	return b.withFleet(func(f *target.Fleet) error {
		targets, err := b.besideNSQ(ctx, f, report.NSQ3, 3)
		if err != nil {
			return err
		}
		for _, t := range targets {
			if err := b.sampleRollingCost(ctx, t, targets); err != nil {
				return fmt.Errorf("%s: %w", t.Name, err)
			}
			b.logf("%s, %s", report.RollingCost, t.Name)
		}
		return nil
	})
}

// sampleRollingCost starts a fleet for t, and restarts a part of it once all targets are idle.
func (b *Bench) sampleRollingCost(ctx context.Context, t *target.Target, all []*target.Target) error {
	fleet := &load.Fleet{
		Addresses: t.V1(), NSQDs: b.Run.Sizes.FleetNSQDs[2], Topics: fleetTopics / services, Groups: services,
	}
	if err := enoughFiles(2*fleet.NSQDs*len(t.Nodes) + spareFiles); err != nil {
		return err
	}
	var c clients
	defer c.close()
	nsqds, err := c.startSettledFleet(ctx, fleet, t, all...)
	if err != nil {
		return err
	}
	restart := b.scheduleRestart()
	restart.Limit = fleet.NSQDs / costFraction
	pollers, err := b.startPollers(ctx, t, &c, load.Rollout{Fleet: *fleet, Restart: restart}, fleet.NSQDs)
	if err != nil {
		return err
	}
	sample := func(context.Context) (load.Result, error) {
		_, err := nsqds.Must(load.Job{Restart: &restart})
		polls := stopPolls(pollers)
		// An attempt counts as failed even if the poll has then succeeded at another server.
		polls.All, polls.Failed = polls.Ops, polls.Retried
		polls.Took = restart.For / costFraction // Hardly any lookup is outside the restarts.
		return polls.Result, errors.Join(err, polls.err)
	}
	polls, err := b.sample(ctx, report.RollingCost, contender{system: t.Name, target: t, sample: sample})
	if polls.Failed > 0 {
		b.note(fmt.Sprintf("%s, %s: %d lookups failed, such as: %s",
			report.RollingCost, t.Name, polls.Failed, polls.FirstError))
	}
	return err
}
