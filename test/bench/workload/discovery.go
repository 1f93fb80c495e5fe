package workload

import (
	"context"

	"github.com/lookupd/lookupd/test/bench/push"
	"github.com/lookupd/lookupd/test/bench/report"
)

// discovery returns a part that runs a measurement of package push and adds its table to the run.
func discovery(
	name string, measure func(context.Context, push.Config) ([][]string, error),
) func(*Bench, context.Context) error {
	return func(b *Bench, ctx context.Context) error {
		rows, err := measure(ctx, b.pushConfig())
		if len(rows) > 1 {
			b.Run.Tables = append(b.Run.Tables, report.Table{Name: name, Rows: rows})
		}
		b.logf("%s", name)
		return err
	}
}

func (b *Bench) discoveryCost(ctx context.Context) error {
	err := push.Cost(ctx, b.pushConfig(), b.Run)
	b.logf("discovery-cost")
	return err
}

func (b *Bench) pushConfig() push.Config {
	s := b.Run.Sizes
	return push.Config{
		Lookupd: b.Binaries.Lookupd, NSQD: b.Binaries.NSQD, Dir: b.Dir,
		Trials: s.Trials, Faults: s.Faults, Messages: s.Messages, Quick: b.Quick,
	}
}
