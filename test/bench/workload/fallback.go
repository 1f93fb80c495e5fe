package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

// fallback measures lookups on one peer of a small and of a large installation: first with a quorum, which shows what
// the nsqds' connections cost any lookup, and then after the other peers are killed. All responses have the same size.
func (b *Bench) fallback(ctx context.Context) error {
	const detectionTime = 4 * time.Second // After this time a peer no longer waits for a quorum.
	return b.withFleet(func(f *target.Fleet) error {
		var c clients
		defer c.close()
		var survivors []contender
		var others []*target.Node
		small, large := report.NSQDsText(b.Run.Sizes.NSQDs/10), report.NSQDsText(b.Run.Sizes.NSQDs)
		for _, nsqds := range []int{b.Run.Sizes.NSQDs / 10, b.Run.Sizes.NSQDs} {
			t, err := f.LookupdWith(ctx, report.NSQDsText(nsqds), target.LookupdConfig{
				Path: b.Binaries.Lookupd, Env: target.LookupdLimits(), Args: []string{"-on-no-quorum=stale"},
			})
			if err != nil {
				return err
			}
			survivor, err := b.populate(ctx, &c, &target.Target{Name: t.Name, Nodes: t.Nodes[:1]}, nsqds)
			if err != nil {
				return err
			}
			survivors, others = append(survivors, survivor), append(others, t.Nodes[1:]...)
		}
		if err := b.contest(ctx, report.BeforeFallback, survivors...); err != nil {
			return err
		}
		for _, node := range others {
			if err := node.Kill(); err != nil {
				return err
			}
		}
		if err := pause(ctx, detectionTime); err != nil {
			return err
		}
		if err := b.contest(ctx, report.Fallback, survivors...); err != nil {
			return err
		}
		b.addThroughputTable("fallback", []string{report.Fallback, report.BeforeFallback}, small, large)
		return nil
	})
}

// populate connects nsqds with as many topics to one peer, and returns a contender that looks them up.
func (b *Bench) populate(ctx context.Context, c *clients, alone *target.Target, nsqds int) (contender, error) {
	d, err := b.overV1(ctx, c, alone, nsqds)
	if err != nil {
		return contender{}, err
	}
	client, err := c.start(ctx, load.Job{})
	if err != nil {
		return contender{}, err
	}
	if err := d.grow(ctx, client, nsqds); err != nil {
		return contender{}, err
	}
	job := load.Job{Get: &load.Get{
		Window: b.Window, Addresses: alone.HTTP(), Connections: 16, Path: lookupPath, Topics: nsqds,
		Contains: perProducer, Want: b.Run.Sizes.Holders,
	}}
	sample := func(context.Context) (load.Result, error) { return client.Do(job) }
	return contender{system: alone.Name, target: alone, sample: sample}, nil
}

// regression compares lookup throughput with the baseline alone. That is quick enough for the many rounds that it
// takes to resolve a difference of two percent.
func (b *Bench) regression(ctx context.Context) error {
	if b.Binaries.Baseline == "" {
		b.note("NOT RUN: the part regression needs -baseline or -baseline-commit")
		return nil
	}
	return b.withFleet(func(f *target.Fleet) error {
		r := &readers{Bench: b, topics: b.Run.Sizes.Small}
		defer r.close()
		targets, err := b.lookupds(ctx, f)
		if err != nil {
			return err
		}
		if r.asker, err = r.clients.start(ctx, load.Job{}); err != nil {
			return err
		}
		var all []contender
		for _, t := range targets {
			d, err := b.overV1(ctx, &r.clients, t, b.Run.Sizes.Holders)
			if err != nil {
				return err
			}
			if err := d.grow(ctx, r.asker, r.topics); err != nil {
				return err
			}
			all = append(all, r.getting(allOf(t), lookupPath, 128))
		}
		if err := b.contest(ctx, report.Regression, all...); err != nil {
			return err
		}
		b.addThroughputTable("regression", []string{report.Regression}, report.Baseline, report.Lookupd)
		return nil
	})
}

// addThroughputTable compares the median throughput of each system with that of the first, for each workload.
func (b *Bench) addThroughputTable(name string, workloads []string, systems ...string) {
	rows := [][]string{{"workload", "system", "lookups per second", "ratio", "CPU time per lookup"}}
	for _, workload := range workloads {
		median := func(system, metric string) float64 {
			return b.Run.Spread(report.Key{Workload: workload, System: system, Metric: metric}).Median
		}
		for _, system := range systems {
			rate := median(system, report.Rate)
			rows = append(rows, []string{
				workload, system, fmt.Sprintf("%.0f", rate), fmt.Sprintf("%.3f", rate/median(systems[0], report.Rate)),
				fmt.Sprintf("%.1f µs", median(system, report.CPU)),
			})
		}
	}
	b.Run.Tables = append(b.Run.Tables, report.Table{Name: name, Rows: rows})
}
