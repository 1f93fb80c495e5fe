package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

const (
	churnInterval = time.Second / 25
	churnChannels = 125 // per sample
)

// churn measures what short-lived consumers of ephemeral channels cost the servers.
func (b *Bench) churn(ctx context.Context) error {
	return b.withFleet(func(f *target.Fleet) error {
		targets, err := b.besideNSQ(ctx, f, report.NSQ3, 3)
		if err != nil {
			return err
		}
		for range b.Run.Sizes.Rounds {
			for _, t := range targets {
				if err := b.sampleChurn(ctx, t); err != nil {
					return fmt.Errorf("%s, %s: %w", report.Churn, t.Name, err)
				}
			}
		}
		b.logf("%s", report.Churn)
		return nil
	})
}

// sampleChurn acts as an nsqd: it registers each channel with all servers in turn, and then unregisters it.
func (b *Bench) sampleChurn(ctx context.Context, t *target.Target) error {
	var sessions []*load.Session
	for _, address := range t.V1() {
		s, err := load.OpenSession(ctx, address, "churn.example")
		if err != nil {
			return err
		}
		defer s.Close()
		sessions = append(sessions, s)
	}
	writtenBefore, err := t.Written()
	if err != nil {
		return err
	}
	usedBefore, began := t.Usage(), time.Now()
	for i := range churnChannels {
		channel := fmt.Sprintf("c%d#ephemeral", i)
		for _, send := range []func(*load.Session, string, string) error{
			(*load.Session).Register, (*load.Session).Unregister,
		} {
			for _, s := range sessions {
				if err := send(s, "churn", channel); err != nil {
					return err
				}
			}
		}
		if err := pause(ctx, time.Until(began.Add(time.Duration(i+1)*churnInterval))); err != nil {
			return err
		}
	}
	seconds := time.Since(began).Seconds()
	written, err := t.Written()
	add := func(metric string, amount float64) {
		b.Run.Add(report.Key{Workload: report.Churn, System: t.Name, Metric: metric}, amount/seconds)
	}
	add(report.Rate, churnChannels) // This is below 25 if the servers could not keep up.
	add(report.Percent, 100*(t.Usage()-usedBefore).Seconds())
	add(report.Written, float64(written-writtenBefore)/1e6)
	return err
}
