package workload

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

const (
	// rollingMargin is how long the consumers run before the first nsqd stops, and how long a watcher's list may lag
	// behind the peers'.
	rollingMargin = 3 * time.Second
	// reconnectMargin replaces the latter after an overload, which leaves watchers in a backoff of up to 7.5 s.
	reconnectMargin = 15 * time.Second
	// overloadShare is the share of all cores above which the peers and the clients have overloaded the machine.
	overloadShare = 0.8
	// services is the number of groups in a fleet that has a tenth of its nsqds on each topic.
	services = 10
)

// rollingScenario is a topology and the consumers on it. In each, a tenth of Sizes.Consumers watch their topic.
type rollingScenario struct {
	name         string
	groups       int  // See load.Fleet.
	onlyWatchers bool // If it is set, no consumer polls.
}

// allowsRefusals reports whether consumers may be refused, if peers and clients have used that share of all cores.
func (s rollingScenario) allowsRefusals(cpuShare float64) bool {
	return !s.onlyWatchers && (s.groups == 1 || cpuShare >= overloadShare)
}

// rolling restarts a fleet one nsqd after another while consumers poll and watch peers that have default settings.
func (b *Bench) rolling(ctx context.Context) error {
	var errs []error
	for _, s := range []rollingScenario{
		{name: report.RollingTenth, groups: services},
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
	nsqds, err := c.startSettledFleet(ctx, fleet, t, t)
	if err != nil {
		return err
	}
	termBefore, err := highestTerm(ctx, t)
	if err != nil {
		return err
	}
	b.logf("%s: %d nsqds have registered", s.name, fleet.NSQDs)

	restart := b.scheduleRestart()
	consumers, err := b.startConsumers(ctx, s, t, &c, load.Rollout{Fleet: *fleet, Restart: restart})
	if err != nil {
		return err
	}
	restarting := inBackground(nsqds, load.Job{Restart: &restart})
	if err := pause(ctx, time.Until(restart.Start)); err != nil {
		return err
	}
	restarts, cpuShare := b.watchPeers(s.name, t, &c, restarting)
	if restarts.err != nil {
		return restarts.err
	}
	result := rollingResult{restarts: restarts, refusalsAllowed: s.allowsRefusals(cpuShare)}
	if result.refusalsAllowed {
		b.note(fmt.Sprintf("%s: consumers may be refused; the run used %.0f %% of all cores", s.name, 100*cpuShare))
	}
	var verifyErr error
	result.recovery, verifyErr = awaitRecovery(ctx, t, fleet)
	result.polls = stopPolls(consumers.pollers)
	for _, n := range t.Nodes {
		if verifyErr == nil {
			_, verifyErr = verifyFleet(ctx, n, fleet)
		}
	}
	// The watchers' lists can be right only after the peers', however late the last nsqd has registered.
	margin := rollingMargin
	if result.refusalsAllowed && !b.Quick {
		margin = reconnectMargin
	}
	if err := pause(ctx, margin); err != nil {
		return err
	}
	result.watches = new(<-inBackground(consumers.watchers, load.Job{Stop: true}))
	final, countErr := nsqds.Do(load.Job{CountDisconnects: true})
	termAfter, err := highestTerm(ctx, t)
	if err := errors.Join(err, countErr, result.jobErrors()); err != nil {
		return err
	}
	result.disconnects, result.elections = restarts.Disconnects+final.Disconnects, termAfter-termBefore
	result.record(b.Run, s.name)
	b.logf("%s", s.name)
	return errors.Join(result.check(), verifyErr)
}

// startSettledFleet starts nsqds, checks that t lists them, and waits until the targets in idle have no work left.
func (c *clients) startSettledFleet(
	ctx context.Context, fleet *load.Fleet, t *target.Target, idle ...*target.Target,
) (*load.Process, error) {
	nsqds, err := c.start(ctx, load.Job{Fleet: fleet})
	if err != nil {
		return nil, err
	}
	if _, err := verifyFleet(ctx, lookupServer(t), fleet); err != nil {
		return nil, err
	}
	return nsqds, waitIdle(ctx, idle...)
}

// scheduleRestart returns a rolling restart that leaves the consumers time to start.
func (b *Bench) scheduleRestart() load.Restart {
	restart := load.Restart{Start: time.Now().Add(rollingMargin), For: b.RollingFor, Downtime: away}
	if b.Quick {
		restart.For /= 60
	}
	return restart
}

// rollingConsumers is the running consumers of a rolling restart. They run until they get Job.Stop.
type rollingConsumers struct {
	pollers  []*load.Process
	watchers *load.Process
}

// startConsumers starts the consumers of a scenario. Those that watch are go-nsq consumers too, so they have the same
// addresses and topics as the first tenth of those that poll.
func (b *Bench) startConsumers(
	ctx context.Context, s rollingScenario, t *target.Target, c *clients, rollout load.Rollout,
) (running rollingConsumers, err error) {
	if s.onlyWatchers {
		running.watchers, err = c.start(ctx, load.Job{})
	} else {
		running.watchers, err = c.startLowPriority(ctx)
	}
	if err == nil && !s.onlyWatchers {
		running.pollers, err = b.startPollers(ctx, t, c, rollout, b.Run.Sizes.Consumers)
	}
	if err != nil {
		return running, err
	}
	_, err = running.watchers.Do(load.Job{Watch: &load.Watch{
		Addresses: t.HTTP(), First: rollout.Fleet.NSQDs, Consumers: b.Run.Sizes.Consumers / 10, Topics: fleetTopics,
		Ramp: rollingMargin, Rollout: rollout,
	}})
	return running, err
}

// startPollers starts consumers that poll until they get Job.Stop.
func (b *Bench) startPollers(
	ctx context.Context, t *target.Target, c *clients, rollout load.Rollout, consumers int,
) (pollers []*load.Process, _ error) {
	perProcess, interval := consumers/crowdProcesses, pollEvery
	if b.Quick {
		interval /= 60
	}
	for i := range crowdProcesses {
		// Real consumers run on other machines. The low priority keeps these from taking the peers' cores.
		poller, err := c.startLowPriority(ctx)
		if err != nil {
			return nil, err
		}
		_, err = poller.Do(load.Job{Poll: &load.Poll{
			Addresses: t.HTTP(), First: rollout.Fleet.NSQDs + i*perProcess, Consumers: perProcess, Topics: fleetTopics,
			Every: interval, Rollout: &rollout,
		}})
		if err != nil {
			return nil, err
		}
		pollers = append(pollers, poller)
	}
	return pollers, nil
}

// stopPolls stops all pollers at once and returns the sum of their results. It returns nil if there are none.
func stopPolls(pollers []*load.Process) *outcome {
	if len(pollers) == 0 {
		return nil
	}
	var jobs []<-chan outcome
	for _, p := range pollers {
		jobs = append(jobs, inBackground(p, load.Job{Stop: true}))
	}
	return new(sumOutcomes(jobs))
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

// watchPeers waits for the outcome of a job, and records the highest CPU time and memory of any peer until then. It
// also returns the share of all cores that the peers and the clients have used.
func (b *Bench) watchPeers(
	workload string, t *target.Target, c *clients, job <-chan outcome,
) (o outcome, cpuShare float64) {
	start, before := time.Now(), map[*target.Node]time.Duration{}
	for _, n := range t.Nodes {
		before[n] = n.Usage()
	}
	clientsBefore := c.usage()
	o, peaks := watchMemory(job, t)
	if o.err != nil {
		return o, 0
	}
	var busiest, all float64
	for _, n := range t.Nodes {
		used := (n.Usage() - before[n]).Seconds()
		busiest, all = max(busiest, used), all+used
	}
	add := func(system, metric string, value float64) {
		b.Run.Add(report.Key{Workload: workload, System: system, Metric: metric}, value)
	}
	elapsed, allClients := time.Since(start).Seconds(), (c.usage() - clientsBefore).Seconds()
	add(report.AllClients, report.Percent, 100*allClients/elapsed)
	add(t.Name, report.Percent, 100*all/elapsed)
	add(report.BusiestPeer, report.Percent, 100*busiest/elapsed)
	add(report.BusiestPeer, report.CPUSeconds, busiest)
	add(report.BusiestPeer, report.PeakResident, peaks[t].resident)
	add(report.BusiestPeer, report.PeakAnonymous, peaks[t].anonymous)
	return o, (all + allClients) / elapsed / float64(runtime.NumCPU())
}
