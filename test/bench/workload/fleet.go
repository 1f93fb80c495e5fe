package workload

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

const (
	fleetTopics      = 100
	fleetConnections = 32
	busyConnections  = 128 // See report.BusyWrites.
	writeInterval    = 50 * time.Millisecond
)

// fleet runs the selected scenarios with many simulated nsqds. Each size of the fleet has new servers.
func (b *Bench) fleet(ctx context.Context) error {
	matched := false
	for i, nsqds := range b.Run.Sizes.FleetNSQDs {
		conditions := []report.Condition{report.Quiet, report.Writes}
		switch i {
		case 0:
			conditions = append(conditions, report.BusyWrites)
		case 1:
			conditions = append(conditions, report.Misses)
		}
		conditions = slices.DeleteFunc(conditions, func(c report.Condition) bool {
			return !b.Scenarios.MatchString(report.FleetWorkload(nsqds, c))
		})
		if len(conditions) == 0 {
			continue
		}
		matched = true
		err := b.withFleet(func(f *target.Fleet) error {
			targets, err := b.besideNSQ(ctx, f, report.NSQ, 1)
			if err != nil {
				return err
			}
			return b.fleetLookups(ctx, targets, nsqds, conditions...)
		})
		if err != nil {
			return err
		}
	}
	if b.Scenarios.MatchString(report.FleetRestart) {
		return b.fleetRestart(ctx)
	}
	if !matched {
		return fmt.Errorf("no scenario matches %q", b.Scenarios)
	}
	return nil
}

// lookupServer returns the node that serves the lookups of a fleet: a follower, or the only nsqlookupd.
func lookupServer(t *target.Target) *target.Node { return t.Nodes[len(t.Nodes)-1] }

// lookupSystem returns the name of lookupServer in the report.
func lookupSystem(t *target.Target) string {
	if len(t.Nodes) == 1 {
		return t.Name
	}
	return t.Name + report.Follower
}

// fleetLookups registers nsqds that all have every topic, and measures lookups under each condition.
func (b *Bench) fleetLookups(
	ctx context.Context, targets []*target.Target, nsqds int, conditions ...report.Condition,
) error {
	var c clients
	defer c.close()
	fleet := &load.Fleet{NSQDs: nsqds, Topics: fleetTopics, Groups: 1}
	for _, t := range targets {
		fleet.Addresses = append(fleet.Addresses, lookupServer(t).V1)
	}
	if _, err := c.start(ctx, load.Job{Fleet: fleet}); err != nil {
		return fmt.Errorf("start %d nsqds: %w", nsqds, err)
	}
	client, err := c.start(ctx, load.Job{})
	if err != nil {
		return err
	}
	lengths := map[*target.Target]int{}
	for _, t := range targets {
		if lengths[t], err = verifyFleet(ctx, lookupServer(t), fleet); err != nil {
			return fmt.Errorf("%s: %w", t.Name, err)
		}
		b.logf("%s returns %d nsqds in %d bytes", t.Name, nsqds, lengths[t])
	}
	lookups := func(p place, connections int) contender {
		return contender{system: p.system, target: p.target, sample: func(context.Context) (load.Result, error) {
			return client.Do(load.Job{Get: &load.Get{
				Window: b.Window, Addresses: p.addresses(), Connections: connections,
				Path: lookupPath, Topics: fleetTopics, Length: lengths[p.target],
			}})
		}}
	}
	for _, condition := range conditions {
		if err := waitIdle(ctx, targets...); err != nil {
			return err
		}
		name, connections := report.FleetWorkload(nsqds, condition), fleetConnections
		if condition == report.BusyWrites {
			connections = busyConnections
		}
		var all []contender
		for _, t := range targets {
			server := place{lookupSystem(t), t, func() []string { return []string{lookupServer(t).HTTP} }}
			all = append(all, lookups(server, connections))
			hasLeader := len(t.Nodes) > 1
			if hasLeader && condition == report.BusyWrites {
				all = append(all, lookups(leaderOf(t), connections))
			}
		}
		switch condition {
		case report.Quiet:
			err = b.contest(ctx, name, all...)
		case report.Writes, report.BusyWrites:
			for i := range all {
				all[i] = b.withUnrelatedWrites(name, all[i])
			}
			err = b.contest(ctx, name, all...)
		case report.Misses:
			err = b.cacheMisses(ctx, targets, nsqds)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// withUnrelatedWrites creates and deletes a topic that nobody looks up during each sample of c.
func (b *Bench) withUnrelatedWrites(workload string, c contender) contender {
	paths := []string{"/topic/create?topic=unrelated", "/topic/delete?topic=unrelated"}
	writes, lookups := 0, c.sample
	c.sample = func(ctx context.Context) (load.Result, error) {
		client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{}}
		defer client.CloseIdleConnections()
		start, before, done := time.Now(), writes, make(chan struct{})
		var writeErr error
		var wg sync.WaitGroup
		wg.Go(func() {
			for tick := time.Tick(writeInterval); writeErr == nil; writes++ {
				select {
				case <-done:
					return
				case <-tick:
				}
				_, writeErr = send(ctx, client, http.MethodPost, lookupServer(c.target).HTTP, paths[writes%len(paths)])
			}
		})
		result, err := lookups(ctx)
		close(done)
		wg.Wait()
		key := report.Key{Workload: workload, System: c.system, Metric: report.WriteRate}
		b.Run.Add(key, float64(writes-before)/time.Since(start).Seconds())
		return result, errors.Join(err, writeErr)
	}
	return c
}
