package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
	"github.com/lookupd/lookupd/test/proof/fault"
)

// These numbers of connections fit a limit of 20,000 open files, at which a peer accepts 6,600 HTTP connections.
const (
	floodConnections   = 3000 // It is also the limit in the scenarios that have one.
	belowLimit         = 2850
	pastTotalLimit     = 4500
	pastAddressLimit   = 5500
	latencyConnections = 1000
	stalledClients     = 1000 // Of each kind.
)

const (
	floodSources = 250 // The number of IP addresses of a flood.
	floodNSQDs   = 3
	// peerLatency is the round trip between two peers in report.FloodLatency.
	peerLatency = 10 * time.Millisecond
)

// flood measures what other clients notice while one server gets more lookups than it can serve.
func (b *Bench) flood(ctx context.Context) error {
	scenarios := []floodScenario{
		{report.Flood, (*floodRun).withinLimits},
		{report.FloodTotalLimit, (*floodRun).totalLimit},
		{report.FloodAddressLimit, (*floodRun).addressLimit},
		{report.FloodLatency, (*floodRun).latency},
		{report.FloodStalled, (*floodRun).stalled},
		{report.FloodNoQuorum, (*floodRun).noQuorum},
	}
	scenarios = slices.DeleteFunc(scenarios, func(s floodScenario) bool { return !b.Scenarios.MatchString(s.name) })
	if len(scenarios) == 0 {
		return fmt.Errorf("no scenario matches %q", b.Scenarios)
	}
	cores, err := target.Affinity()
	if err != nil {
		return err
	}
	if len(cores) < 2 {
		b.note("flood: the flooded server has no core to itself, because that needs two cores")
	}
	var errs []error
	for _, s := range scenarios {
		err := b.withFleet(func(f *target.Fleet) (err error) {
			r := &floodRun{Bench: b, name: s.name, servers: f, cores: cores}
			defer r.clients.close()
			// A peer needs a limit of three files for each HTTP connection that it accepts.
			if err := enoughFiles(3*r.scaled(pastAddressLimit) + spareFiles); err != nil {
				return err
			}
			if r.flooder, err = r.clients.startLowPriority(ctx); err != nil {
				return err
			}
			return errors.Join(s.run(r, ctx), errors.Join(r.failures...))
		})
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", s.name, err))
		}
		b.logf("%s", s.name)
	}
	return errors.Join(errs...)
}

type floodScenario struct {
	name string
	run  func(*floodRun, context.Context) error
}

// floodRun is the servers and clients of one scenario.
type floodRun struct {
	*Bench
	name    string
	servers *target.Fleet
	targets []*target.Target // All that the scenario has started.
	clients clients
	flooder *load.Process
	cores   []int // The cores that the benchmark may use.
	// failures has an error for each count that must be zero and was not. The rounds continue after them.
	failures []error
}

// withinLimits floods the leader, a follower, nsqlookupd and the baseline's leader.
func (r *floodRun) withinLimits(ctx context.Context) error {
	if err := r.startWithBaseline(ctx, target.LookupdConfig{}); err != nil {
		return err
	}
	nsq, err := r.servers.NSQLookupd(ctx, report.NSQ, 2)
	if err != nil {
		return err
	}
	r.targets = append(r.targets, nsq)
	var samples []floodSample
	for _, t := range r.targets {
		s := floodSample{system: t.Name, target: t, connections: floodConnections, sources: floodSources}
		if t != nsq {
			s.system += report.Leader
		}
		samples = append(samples, s)
	}
	follower := samples[0]
	follower.system, follower.node = report.Lookupd+report.Follower, 1
	return r.compare(ctx, slices.Insert(samples, 1, follower)...)
}

func (r *floodRun) totalLimit(ctx context.Context) error {
	// HTTP clients get half of the connections.
	flag := "-max-connections=" + strconv.Itoa(2*r.scaled(floodConnections))
	return r.aroundLimit(ctx, flag, pastTotalLimit, floodSources)
}

func (r *floodRun) addressLimit(ctx context.Context) error {
	flag := "-max-connections-per-address=" + strconv.Itoa(r.scaled(floodConnections))
	return r.aroundLimit(ctx, flag, pastAddressLimit, 1)
}

// aroundLimit floods the leader just below the limit that a flag sets, and with the given connections past it.
func (r *floodRun) aroundLimit(ctx context.Context, flag string, connections, sources int) error {
	t, err := r.start(ctx, target.LookupdConfig{Args: []string{flag}})
	if err != nil {
		return err
	}
	return r.compare(ctx,
		floodSample{system: t.Name + report.BelowLimit, target: t, connections: belowLimit, sources: sources},
		floodSample{system: t.Name + report.PastLimit, target: t, connections: connections, sources: sources},
	)
}

// latency floods a follower, whose read barriers take the most round trips.
func (r *floodRun) latency(ctx context.Context) error {
	if err := r.startWithBaseline(ctx, target.LookupdConfig{Proxies: true}); err != nil {
		return err
	}
	var samples []floodSample
	for _, t := range r.targets {
		for _, n := range t.Nodes {
			n.Proxy.Delay(fault.Requests, peerLatency/2, 0)
			n.Proxy.Delay(fault.Replies, peerLatency/2, 0)
		}
		samples = append(samples, floodSample{
			system: t.Name + report.Follower, target: t, node: 1,
			connections: latencyConnections, sources: floodSources, sharesCores: true,
		})
	}
	return r.compare(ctx, samples...)
}

// noQuorum floods the leader and then a follower, and freezes the other two peers as each sample begins. It has only
// one round, because it compares nothing.
func (r *floodRun) noQuorum(ctx context.Context) error {
	t, err := r.start(ctx, target.LookupdConfig{})
	if err != nil {
		return err
	}
	if err := r.register(ctx, floodNSQDs); err != nil {
		return err
	}
	for node, role := range []string{report.Leader, report.Follower} {
		err := r.measure(ctx, floodSample{
			system: t.Name + role, target: t, node: node,
			connections: floodConnections, sources: floodSources, freezesOthers: true,
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// compare registers a few nsqds with all servers, and takes each sample in each round.
func (r *floodRun) compare(ctx context.Context, samples ...floodSample) error {
	if err := r.register(ctx, floodNSQDs); err != nil {
		return err
	}
	for range r.rounds() {
		for _, s := range samples {
			if err := r.measure(ctx, s); err != nil {
				return fmt.Errorf("%s: %w", s.system, err)
			}
		}
		slices.Reverse(samples)
	}
	return nil
}

// start starts three peers of the measured build.
func (r *floodRun) start(ctx context.Context, cfg target.LookupdConfig) (*target.Target, error) {
	cfg.Path = r.Binaries.Lookupd
	t, err := r.servers.LookupdWith(ctx, report.Lookupd, cfg)
	r.targets = append(r.targets, t)
	return t, err
}

// startWithBaseline also starts three peers of the baseline, if there is one.
func (r *floodRun) startWithBaseline(ctx context.Context, cfg target.LookupdConfig) error {
	if _, err := r.start(ctx, cfg); err != nil || r.Binaries.Baseline == "" {
		return err
	}
	cfg.Path = r.Binaries.Baseline
	t, err := r.servers.LookupdWith(ctx, report.Baseline, cfg)
	r.targets = append(r.targets, t)
	return err
}

// register connects nsqds that have the first topic to all servers.
func (r *floodRun) register(ctx context.Context, nsqds int) error {
	fleet := &load.Fleet{NSQDs: nsqds, Topics: 1, Groups: 1}
	var nodes []*target.Node
	for _, t := range r.targets {
		fleet.Addresses, nodes = append(fleet.Addresses, t.V1()...), append(nodes, t.Nodes...)
	}
	if _, err := r.clients.start(ctx, load.Job{Fleet: fleet}); err != nil {
		return err
	}
	for _, n := range nodes {
		if _, err := verifyFleet(ctx, n, fleet); err != nil {
			return err
		}
	}
	return nil
}

// rounds returns half of the rounds of other parts, because each sample is twice as long.
func (r *floodRun) rounds() int {
	if r.Quick {
		return 1
	}
	return (r.Run.Sizes.Rounds + 1) / 2
}

// window returns the durations of a sample. Its warm-up covers the second in which a pinned process adapts GOMAXPROCS.
func (r *floodRun) window() load.Window {
	if r.Quick {
		return load.Window{Warm: r.Window.Warm, For: r.Window.For / 3}
	}
	return load.Window{Warm: max(r.Window.Warm, time.Second), For: 2 * r.Window.For}
}

// scaled returns a number of connections for the size of the run.
func (r *floodRun) scaled(connections int) int {
	if r.Quick {
		return connections / 10
	}
	return connections
}

func (r *floodRun) add(system, metric string, value float64) {
	r.Run.Add(report.Key{Workload: r.name, System: system, Metric: metric}, value)
}
