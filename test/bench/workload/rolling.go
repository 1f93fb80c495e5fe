package workload

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

// rollingMargin is how long the consumers run before the first nsqd stops, and after the last one has stopped.
const rollingMargin = 3 * time.Second

// rollingScenario is a topology and the consumers on it. In each, a tenth of Sizes.Consumers watch their topic.
type rollingScenario struct {
	name         string
	groups       int  // See load.Fleet.
	onlyWatchers bool // If it is set, no consumer polls.
}

// rolling restarts a fleet one nsqd after another while consumers poll and watch peers that have default settings.
func (b *Bench) rolling(ctx context.Context) error {
	var errs []error
	for _, s := range []rollingScenario{
		{name: report.RollingTenth, groups: 10},
		{name: report.RollingAll, groups: 1},
		{name: report.RollingWatchers, groups: 1, onlyWatchers: true},
	} {
		if !b.Scenarios.MatchString(s.name) {
			continue
		}
		err := b.withFleet(func(f *target.Fleet) error {
			t, err := f.LookupdWith(ctx, report.Lookupd, target.LookupdConfig{Path: b.Binaries.Lookupd})
			if err != nil {
				return err
			}
			return b.rollingRestart(ctx, s, t)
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

func (b *Bench) rollingRestart(ctx context.Context, s rollingScenario, t *target.Target) error {
	fleet := &load.Fleet{
		Addresses: t.V1(), NSQDs: b.Run.Sizes.FleetNSQDs[2], Topics: fleetTopics / s.groups, Groups: s.groups,
	}
	perProcess := b.Run.Sizes.Consumers / crowdProcesses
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
	b.logf("%s: %d nsqds have registered", s.name, fleet.NSQDs)

	restart := load.Restart{Start: time.Now().Add(rollingMargin), For: b.RollingFor, Downtime: away}
	if b.Quick {
		restart.For /= 60
	}
	consumers, err := b.startConsumers(ctx, s, t, &c, load.Rollout{Fleet: *fleet, Restart: restart})
	if err != nil {
		return err
	}
	restarting := inBackground(nsqds, load.Job{Restart: &restart})
	if err := pause(ctx, time.Until(restart.Start)); err != nil {
		return err
	}
	result := rollingResult{restarts: b.watchPeers(s.name, t, &c, restarting)}
	result.polls, result.longPolls = await(consumers.polls), await(consumers.longPolls)

	var verifyErr error
	for _, n := range t.Nodes {
		if _, verifyErr = verifyFleet(ctx, n, fleet); verifyErr != nil {
			break
		}
	}
	if consumers.watchers != nil {
		// The watchers' lists can be right only after the peers', however late the last nsqd has registered.
		if err := pause(ctx, rollingMargin); err != nil {
			return err
		}
		result.watches = await(inBackground(consumers.watchers, load.Job{StopWatch: true}))
	}
	termAfter, err := highestTerm(ctx, t)
	if err := errors.Join(err, result.jobErrors()); err != nil {
		return err
	}
	result.elections = termAfter - termBefore
	result.record(b.Run, s.name)
	b.logf("%s", s.name)
	return errors.Join(result.check(), verifyErr)
}

// rollingConsumers is the running consumers of a rolling restart. A field is nil if there are none of its kind.
type rollingConsumers struct {
	polls, longPolls <-chan outcome
	watchers         *load.Process // It runs until it gets Job.StopWatch.
}

// startConsumers starts the consumers of a scenario. Those that watch are go-nsq consumers too, so they have the same
// addresses and topics as the first tenth of those that poll.
func (b *Bench) startConsumers(
	ctx context.Context, s rollingScenario, t *target.Target, c *clients, rollout load.Rollout,
) (running rollingConsumers, err error) {
	first, duration := rollout.Fleet.NSQDs, rollout.Restart.For+2*rollingMargin
	perProcess, watchers := b.Run.Sizes.Consumers/crowdProcesses, b.Run.Sizes.Consumers/10
	interval := pollEvery
	if b.Quick {
		interval /= 60
	}
	canWatch, err := servesWatches(ctx, t.Nodes[0].HTTP)
	if err != nil {
		return running, err
	}
	if !s.onlyWatchers {
		running.polls, err = c.crowd(ctx, func(i int) load.Job {
			return load.Job{Poll: &load.Poll{
				Addresses: t.HTTP(), First: first + i*perProcess, Consumers: perProcess, Topics: fleetTopics,
				Every: interval, For: duration, Rollout: &rollout,
			}}
		})
		if err != nil {
			return running, err
		}
	}
	if canWatch {
		running.watchers, err = c.start(ctx, load.Job{Watch: &load.Watch{
			Addresses: t.HTTP(), First: first, Consumers: watchers, Topics: fleetTopics,
			Ramp: rollingMargin, Rollout: rollout,
		}})
		return running, err
	}
	b.note(s.name + ": the peers have no watch route, so the watchers long-poll")
	longPoller, err := c.start(ctx, load.Job{})
	if err != nil {
		return running, err
	}
	running.longPolls = inBackground(longPoller, load.Job{LongPoll: &load.LongPoll{
		Addresses: t.HTTP(), First: first, Consumers: watchers, Topics: fleetTopics, Ramp: rollingMargin, For: duration,
	}})
	return running, nil
}

// servesWatches reports whether a peer has the watch route. Up to 0.3.0, peers respond with 404.
func servesWatches(ctx context.Context, address string) (bool, error) {
	const timeout = 10 * time.Second
	url := "http://" + address + load.WatchPath + load.Topic(0)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false, err
	}
	client := &http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		return false, err
	}
	defer response.Body.Close()
	switch response.StatusCode {
	case http.StatusOK:
		return true, nil
	case http.StatusNotFound:
		return false, nil
	}
	return false, fmt.Errorf("GET %s: status %d", url, response.StatusCode)
}

// await waits for the outcome of a job. It returns nil if job is nil.
func await(job <-chan outcome) *outcome {
	if job == nil {
		return nil
	}
	o := <-job
	return &o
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
	restarts                  outcome
	polls, longPolls, watches *outcome // Each is nil if the run has no such consumers.
	elections                 int
}

// jobErrors returns the errors of the load processes themselves, which leave no figures.
func (r rollingResult) jobErrors() error {
	errs := []error{r.restarts.err}
	for _, o := range []*outcome{r.polls, r.longPolls, r.watches} {
		if o != nil {
			errs = append(errs, o.err)
		}
	}
	return errors.Join(errs...)
}

func (r rollingResult) record(run *report.Run, workload string) {
	add := func(system, metric string, value float64) {
		run.Add(report.Key{Workload: workload, System: system, Metric: metric}, value)
	}
	addClients := func(system string, o *outcome, failed int) {
		add(system, report.Rate, o.Rate())
		add(system, report.P50, microseconds(o.P50))
		add(system, report.P99, microseconds(o.P99))
		add(system, report.Retried, float64(failed))
	}
	failedLookups := 0
	if r.polls != nil {
		addClients(report.Polls, r.polls, r.polls.Retried)
		failedLookups += r.polls.Retried
	}
	if r.longPolls != nil {
		addClients(report.LongPolls, r.longPolls, r.longPolls.Failed)
		failedLookups += r.longPolls.Failed
	}
	if r.watches != nil {
		addClients(report.Watchers, r.watches, r.watches.Retried)
		add(report.Watchers, report.Lost, float64(r.watches.Failed))
	}
	addClients(report.Restarting, &r.restarts, r.restarts.Retried)
	add(report.Restarting, report.Seconds, r.restarts.Took.Seconds())
	add(report.Lookupd, report.Lost, float64(failedLookups))
	add(report.Lookupd, report.LeaderChanges, float64(r.elections))
}

// check returns an error if the restart has disturbed a client or the cluster.
func (r rollingResult) check() error {
	var errs []error
	checkClients := func(what string, o *outcome, failed int) {
		if failed > 0 {
			errs = append(errs, fmt.Errorf("%d %s failed, such as: %s", failed, what, o.FirstError))
		} else if o.Ops == 0 {
			errs = append(errs, fmt.Errorf("the %s have produced no sample", what))
		}
	}
	if r.polls != nil {
		// An attempt counts even if the poll has then succeeded at another peer.
		checkClients("lookups", r.polls, r.polls.Retried)
	}
	if r.longPolls != nil {
		checkClients("long polls", r.longPolls, r.longPolls.Failed)
	}
	if r.watches != nil {
		checkClients("watchers", r.watches, r.watches.Failed)
	}
	checkClients("restarts", &r.restarts, r.restarts.Failed)
	if r.elections > 0 {
		errs = append(errs, fmt.Errorf("%d elections happened", r.elections))
	}
	return errors.Join(errs...)
}
