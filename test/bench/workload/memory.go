package workload

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

const (
	memoryNSQDs  = 20
	memoryWindow = 20 * time.Second
	// memoryLookupInterval is the time between two lookups at one server.
	memoryLookupInterval = 5 * time.Millisecond
)

// memory measures the memory of servers in a small fleet. The load is light, so all systems run at the same time.
func (b *Bench) memory(ctx context.Context) error {
	return b.withFleet(func(f *target.Fleet) error {
		targets, err := b.besideNSQ(ctx, f, report.NSQ, 1)
		if err != nil {
			return err
		}
		fleet := &load.Fleet{NSQDs: memoryNSQDs, Topics: report.FleetTopics, Groups: 1}
		poll := &load.Poll{First: fleet.NSQDs, Topics: fleet.Topics, Every: memoryLookupInterval, For: memoryWindow}
		for _, t := range targets {
			fleet.Addresses = append(fleet.Addresses, t.V1()...)
			poll.Addresses = append(poll.Addresses, t.HTTP()...)
		}
		poll.Consumers = len(poll.Addresses) // Each consumer uses all servers in turn.
		if b.Quick {
			poll.For /= 10
		}
		var c clients
		defer c.close()
		if _, err := c.start(ctx, load.Job{Fleet: fleet}); err != nil {
			return err
		}
		for _, t := range targets {
			if _, err := verifyFleet(ctx, lookupServer(t), fleet); err != nil {
				return fmt.Errorf("%s: %w", t.Name, err)
			}
		}
		consumers, err := c.start(ctx, load.Job{})
		if err != nil {
			return err
		}
		polls, peaks := watchMemory(inBackground(consumers, load.Job{Poll: poll}), targets...)
		if polls.err != nil {
			return polls.err
		}
		if polls.Retried > 0 {
			return fmt.Errorf("%d lookups failed, such as: %s", polls.Retried, polls.FirstError)
		}
		for _, t := range targets {
			key := report.Key{Workload: report.Memory, System: t.Name, Metric: report.PeakAnonymous}
			b.Run.Add(key, peaks[t].anonymous)
		}
		b.logf("%s: each server got %.0f", report.Memory, polls.Rate()/float64(len(poll.Addresses)))
		return nil
	})
}

// peakMemory is the highest VmRSS and RssAnon of any process of a target, in MB.
type peakMemory struct{ resident, anonymous float64 }

// watchMemory waits for the outcome of a job, and samples the memory of the targets until then.
func watchMemory(job <-chan outcome, targets ...*target.Target) (o outcome, _ map[*target.Target]peakMemory) {
	peaks := map[*target.Target]peakMemory{}
	for done := false; !done; {
		select {
		case o, done = <-job:
		case <-time.After(100 * time.Millisecond):
		}
		for _, t := range targets {
			for _, n := range t.Nodes {
				resident, residentErr := n.Memory("VmRSS")
				anonymous, anonymousErr := n.Memory("RssAnon")
				if err := errors.Join(residentErr, anonymousErr); err != nil {
					return outcome{err: fmt.Errorf("memory of %s: %w", n.Name(), err)}, nil
				}
				peaks[t] = peakMemory{
					resident:  max(peaks[t].resident, float64(resident)/1e6),
					anonymous: max(peaks[t].anonymous, float64(anonymous)/1e6),
				}
			}
		}
	}
	return o, peaks
}
