package workload

import (
	"context"
	"fmt"
	"slices"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

// ordinaryConnections is the number of clients that look up beside the stalled ones.
const ordinaryConnections = 8

// stalled compares the lookups of a few clients at a follower with and without clients that wait or never read. The
// topic has many nsqds, so that a few responses fill the socket of a client that does not read them.
func (r *floodRun) stalled(ctx context.Context) error {
	t, err := r.start(ctx, target.LookupdConfig{})
	if err != nil {
		return err
	}
	if err := r.register(ctx, r.Run.Sizes.FleetNSQDs[1]); err != nil {
		return err
	}
	client, err := r.clients.start(ctx, load.Job{})
	if err != nil {
		return err
	}
	lookUp := func(system string) error {
		if err := waitIdle(ctx, t); err != nil {
			return err
		}
		result, err := client.Do(load.Job{Get: &load.Get{
			Window: load.Window{Warm: r.Window.Warm, For: r.window().For}, Addresses: []string{lookupServer(t).HTTP},
			Connections: ordinaryConnections, Path: lookupPath, Topics: 1,
		}})
		if err != nil {
			return err
		}
		r.add(system, report.Rate, result.Rate())
		r.add(system, report.P99, microseconds(result.P99))
		if result.Failed > 0 {
			r.add(system, report.Failed, float64(result.Failed))
			r.failures = append(r.failures,
				fmt.Errorf("%s: %d lookups failed, such as: %s", system, result.Failed, result.FirstError))
		}
		return nil
	}
	alone := func() error { return lookUp(t.Name) }
	besideStalled := func() error {
		job := load.Stall{Address: lookupServer(t).HTTP, Topic: load.Topic(0), Clients: r.scaled(stalledClients)}
		if _, err := r.flooder.Do(load.Job{Stall: &job}); err != nil {
			return err
		}
		if err := lookUp(t.Name + report.Stalled); err != nil {
			return err
		}
		result, err := r.flooder.Do(load.Job{Stop: true})
		r.add(t.Name+report.Stalled, report.EndedEarly, float64(result.Failed))
		return err
	}
	samples := []func() error{alone, besideStalled}
	for range r.rounds() {
		for _, sample := range samples {
			if err := sample(); err != nil {
				return err
			}
		}
		slices.Reverse(samples)
	}
	return nil
}
