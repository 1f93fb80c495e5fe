package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

// rollingMargin is how long the consumers run before the first nsqd stops, and after the last one has stopped.
const rollingMargin = 3 * time.Second

// rolling restarts a fleet one nsqd after another while consumers poll peers that have default settings.
func (b *Bench) rolling(ctx context.Context) error {
	var errs []error
	for _, s := range []struct {
		name   string
		groups int
	}{{report.RollingTenth, 10}, {report.RollingAll, 1}} {
		if !b.Scenarios.MatchString(s.name) {
			continue
		}
		err := b.withFleet(func(f *target.Fleet) error {
			t, err := f.LookupdWith(ctx, report.Lookupd, target.LookupdConfig{Path: b.Binaries.Lookupd})
			if err != nil {
				return err
			}
			return b.rollingRestart(ctx, s.name, t, &load.Fleet{
				Addresses: t.V1(), NSQDs: b.Run.Sizes.FleetNSQDs[2], Topics: fleetTopics / s.groups, Groups: s.groups,
			})
		})
		if err != nil {
			err = fmt.Errorf("%s: %w", s.name, err)
		}
		errs = append(errs, err)
	}
	if len(errs) == 0 {
		return fmt.Errorf("no scenario matches %q", b.Scenarios)
	}
	return errors.Join(errs...)
}

func (b *Bench) rollingRestart(ctx context.Context, name string, t *target.Target, fleet *load.Fleet) error {
	restart, interval := load.Restart{For: b.RollingFor, Downtime: away}, pollEvery
	if b.Quick {
		restart.For, interval = restart.For/60, interval/60
	}
	consumers, duration := b.Run.Sizes.Consumers, restart.For+2*rollingMargin
	longPoll := load.LongPoll{
		Addresses: t.HTTP(), First: fleet.NSQDs, Consumers: consumers / 10, Topics: fleetTopics,
		Ramp: rollingMargin, For: duration,
	}
	perProcess := consumers / crowdProcesses
	if err := enoughFiles(max(2*fleet.NSQDs, perProcess)*len(t.Nodes) + spareFiles); err != nil {
		return err
	}
	var c clients
	defer c.close()
	nsqds, err := c.start(ctx, load.Job{Fleet: fleet})
	if err != nil {
		return err
	}
	if _, err := verifyFleet(ctx, lookupServer(t), fleet); err != nil {
		return err
	}
	if err := waitIdle(ctx, t); err != nil {
		return err
	}
	termBefore, err := highestTerm(ctx, t)
	if err != nil {
		return err
	}
	b.logf("%s: %d nsqds have registered", name, fleet.NSQDs)

	longPoller, err := c.start(ctx, load.Job{})
	if err != nil {
		return err
	}
	restart.Start = time.Now().Add(rollingMargin)
	rollout := &load.Rollout{Fleet: *fleet, Restart: restart}
	// The consumers that long-poll are go-nsq consumers too, so they are also the first of those that poll.
	polls, err := c.crowd(ctx, func(i int) load.Job {
		return load.Job{Poll: &load.Poll{
			Addresses: longPoll.Addresses, First: longPoll.First + i*perProcess,
			Consumers: perProcess, Topics: fleetTopics, Every: interval, For: duration, Rollout: rollout,
		}}
	})
	if err != nil {
		return err
	}
	longPolls := inBackground(longPoller, load.Job{LongPoll: &longPoll})
	restarting := inBackground(nsqds, load.Job{Restart: &restart})
	if err := pause(ctx, time.Until(restart.Start)); err != nil {
		return err
	}
	restarts := b.watchPeers(name, t, &c, restarting)
	result := rollingResult{restarts: restarts, polls: <-polls, longPolls: <-longPolls}

	var verifyErr error
	for _, n := range t.Nodes {
		if _, verifyErr = verifyFleet(ctx, n, fleet); verifyErr != nil {
			break
		}
	}
	termAfter, err := highestTerm(ctx, t)
	if err := errors.Join(err, result.restarts.err, result.polls.err, result.longPolls.err); err != nil {
		return err
	}
	result.elections = termAfter - termBefore
	result.record(b.Run, name)
	b.logf("%s", name)
	return errors.Join(result.check(), verifyErr)
}

func inBackground(p *load.Process, job load.Job) <-chan outcome {
	done := make(chan outcome, 1)
	go func() {
		r, err := p.Do(job)
		done <- outcome{r, err}
	}()
	return done
}

func highestTerm(ctx context.Context, t *target.Target) (highest int, _ error) {
	for _, n := range t.Nodes {
		term, err := n.Metric(ctx, "lookupd_raft_term")
		if err != nil {
			return 0, err
		}
		highest = max(highest, int(term))
	}
	return highest, nil
}

// watchPeers waits for the outcome of a job, and records the highest CPU time and memory of any peer until then.
func (b *Bench) watchPeers(workload string, t *target.Target, c *clients, job <-chan outcome) (o outcome) {
	start, before := time.Now(), map[*target.Node]time.Duration{}
	for _, n := range t.Nodes {
		before[n] = n.Usage()
	}
	clientsBefore := c.usage()
	peak := map[string]int64{"VmRSS": 0, "RssAnon": 0}
	for done := false; !done; {
		select {
		case o, done = <-job:
		case <-time.After(100 * time.Millisecond):
		}
		for _, n := range t.Nodes {
			for field := range peak {
				bytes, err := n.Memory(field)
				if err != nil {
					return outcome{err: fmt.Errorf("memory of %s: %w", n.Name(), err)}
				}
				peak[field] = max(peak[field], bytes)
			}
		}
	}
	var busiest, all float64
	for _, n := range t.Nodes {
		used := (n.Usage() - before[n]).Seconds()
		busiest, all = max(busiest, used), all+used
	}
	add := func(system, metric string, value float64) {
		b.Run.Add(report.Key{Workload: workload, System: system, Metric: metric}, value)
	}
	elapsed := time.Since(start).Seconds()
	add(report.AllClients, report.Percent, 100*(c.usage()-clientsBefore).Seconds()/elapsed)
	add(t.Name, report.Percent, 100*all/elapsed)
	add(report.BusiestPeer, report.Percent, 100*busiest/elapsed)
	add(report.BusiestPeer, report.CPUSeconds, busiest)
	add(report.BusiestPeer, report.PeakResident, float64(peak["VmRSS"])/1e6)
	add(report.BusiestPeer, report.PeakAnonymous, float64(peak["RssAnon"])/1e6)
	return o
}

// rollingResult is what the clients saw of a rolling restart.
type rollingResult struct {
	restarts, polls, longPolls outcome
	elections                  int
}

// failedLookups includes the attempts of polls that succeeded at another peer.
func (r rollingResult) failedLookups() int { return r.polls.Retried + r.longPolls.Failed }

func (r rollingResult) record(run *report.Run, workload string) {
	add := func(system, metric string, value float64) {
		run.Add(report.Key{Workload: workload, System: system, Metric: metric}, value)
	}
	addClients := func(system string, o outcome, failed int) {
		add(system, report.Rate, o.Rate())
		add(system, report.P50, microseconds(o.P50))
		add(system, report.P99, microseconds(o.P99))
		add(system, report.Retried, float64(failed))
	}
	addClients(report.Polls, r.polls, r.polls.Retried)
	addClients(report.LongPolls, r.longPolls, r.longPolls.Failed)
	addClients(report.Restarting, r.restarts, r.restarts.Retried)
	add(report.Restarting, report.Seconds, r.restarts.Took.Seconds())
	add(report.Lookupd, report.Lost, float64(r.failedLookups()))
	add(report.Lookupd, report.LeaderChanges, float64(r.elections))
}

// check returns an error if the restart has disturbed a client or the cluster.
func (r rollingResult) check() error {
	var errs []error
	if n := r.failedLookups(); n > 0 {
		example := cmp.Or(r.polls.FirstError, r.longPolls.FirstError)
		errs = append(errs, fmt.Errorf("%d lookups failed, such as: %s", n, example))
	}
	if r.polls.Ops == 0 || r.longPolls.Ops == 0 {
		errs = append(errs, errors.New("no poll or no long poll has succeeded"))
	}
	if r.restarts.Failed > 0 {
		errs = append(errs, fmt.Errorf("%d restarts failed, such as: %s", r.restarts.Failed, r.restarts.FirstError))
	}
	if r.elections > 0 {
		errs = append(errs, fmt.Errorf("%d elections happened", r.elections))
	}
	return errors.Join(errs...)
}
