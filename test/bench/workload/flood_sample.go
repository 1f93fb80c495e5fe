package workload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

// floodSample is a flood of one server.
type floodSample struct {
	system               string
	target               *target.Target
	node                 int // The index of the flooded server, where 0 is the leader. It must not be the last.
	connections, sources int
	sharesCores          bool // If it is set, the flooded server gets no core to itself.
	freezesOthers        bool // If it is set, the other servers are frozen after the warm-up.
}

// floodResult is what the clients saw of a floodSample.
type floodResult struct {
	flood                 load.Result
	probes                map[report.Probe]load.Latencies
	serverCPU, flooderCPU float64 // In percent of a core.
	elections             int
}

// measure takes a sample and records it.
func (r *floodRun) measure(ctx context.Context, s floodSample) error {
	if err := s.target.Settle(ctx); err != nil {
		return err
	}
	termBefore, err := s.term(ctx)
	if err != nil {
		return err
	}
	result, err := r.sample(ctx, s)
	if err != nil {
		return err
	}
	if err := s.target.WaitReady(ctx); err != nil {
		return err
	}
	if err := waitIdle(ctx, s.target); err != nil {
		return err
	}
	termAfter, err := s.term(ctx)
	if err != nil {
		return err
	}
	result.elections = termAfter - termBefore
	r.record(s, result)
	if err := result.check(); err != nil && s.target.Name == report.Lookupd {
		r.failures = append(r.failures, fmt.Errorf("%s: %w", s.system, err))
	}
	return nil
}

// countsElections reports whether the servers have a leader that they should keep.
func (s floodSample) countsElections() bool { return s.target.Nodes[0].Peer != nil && !s.freezesOthers }

// term returns the Raft term, or 0 if elections do not count.
func (s floodSample) term(ctx context.Context) (int, error) {
	if !s.countsElections() {
		return 0, nil
	}
	return highestTerm(ctx, s.target)
}

// sample floods a server and probes meanwhile. The flood continues until the last probe has its response.
func (r *floodRun) sample(ctx context.Context, s floodSample) (result floodResult, err error) {
	flooded, window := s.target.Nodes[s.node], r.window()
	if !s.sharesCores && len(r.cores) > 1 {
		defer func() { err = errors.Join(err, r.setAffinity(flooded, r.cores, r.cores)) }()
		if err := r.setAffinity(flooded, r.cores[:1], r.cores[1:]); err != nil {
			return result, err
		}
	}
	job := load.Flood{
		Address: flooded.HTTP, Topic: load.Topic(0), Connections: r.scaled(s.connections), Sources: s.sources,
		From: time.Now().Add(window.Warm), For: window.For,
	}
	if s.freezesOthers {
		job.For += window.For / 2 // This includes the time after the peer has stopped waiting for a quorum.
	}
	if _, err := r.flooder.Do(load.Job{Flood: &job}); err != nil {
		return result, err
	}
	if err := pause(ctx, time.Until(job.From)); err != nil {
		return result, err
	}
	if s.freezesOthers {
		defer func() { err = errors.Join(err, s.signalOthers(syscall.SIGCONT)) }()
		if err := s.signalOthers(syscall.SIGSTOP); err != nil {
			return result, err
		}
	}
	start, serverBefore, flooderBefore := time.Now(), flooded.Usage(), target.CPUTime(r.flooder.PID())
	result.probes = s.probe(ctx, job.For)
	elapsed := time.Since(start).Seconds()
	result.serverCPU = 100 * (flooded.Usage() - serverBefore).Seconds() / elapsed
	result.flooderCPU = 100 * (target.CPUTime(r.flooder.PID()) - flooderBefore).Seconds() / elapsed
	result.flood, err = r.flooder.Do(load.Job{Stop: true})
	return result, err
}

// setAffinity moves one server to its own cores, and the other servers, all clients and this process to the rest.
func (r *floodRun) setAffinity(server *target.Node, own, rest []int) error {
	errs := []error{target.SetAffinity(server.PID(), own), target.SetAffinity(os.Getpid(), rest)}
	for _, p := range r.clients.processes {
		errs = append(errs, target.SetAffinity(p.PID(), rest))
	}
	for _, t := range r.targets {
		for _, n := range t.Nodes {
			if n != server {
				errs = append(errs, target.SetAffinity(n.PID(), rest))
			}
		}
	}
	return errors.Join(errs...)
}

func (s floodSample) signalOthers(signal os.Signal) error {
	var errs []error
	for i, n := range s.target.Nodes {
		if i != s.node {
			errs = append(errs, n.Signal(signal))
		}
	}
	return errors.Join(errs...)
}

// probe runs the probes for a duration.
func (s floodSample) probe(ctx context.Context, duration time.Duration) map[report.Probe]load.Latencies {
	ctx, cancel := context.WithTimeout(ctx, duration)
	defer cancel()
	probes, flooded := load.FloodProbes{Topic: load.Topic(0)}, s.target.Nodes[s.node]
	if s.freezesOthers {
		return map[report.Probe]load.Latencies{report.ChannelsProbe: probes.Channels(ctx, flooded.HTTP)}
	}
	other := lookupServer(s.target)
	var lookups, registers, channels load.Latencies
	var wg sync.WaitGroup
	wg.Go(func() { lookups = probes.Lookups(ctx, other.HTTP) })
	wg.Go(func() { registers = probes.Registers(ctx, other.V1) })
	wg.Go(func() { channels = probes.Channels(ctx, flooded.HTTP) })
	wg.Wait()
	return map[report.Probe]load.Latencies{
		report.LookupProbe: lookups, report.RegisterProbe: registers, report.ChannelsProbe: channels,
	}
}

func (r *floodRun) record(s floodSample, result floodResult) {
	r.add(s.system, report.Rate, result.flood.Rate())
	r.add(s.system, report.P99, microseconds(result.flood.P99))
	r.add(s.system, report.Retried, float64(result.flood.Retried))
	for _, cause := range slices.Sorted(maps.Keys(result.flood.Causes)) {
		r.add(s.system, report.FailedWith(cause), float64(result.flood.Causes[cause]))
	}
	r.add(s.system, report.Percent, result.serverCPU)
	r.add(s.system, report.FlooderPercent, result.flooderCPU)
	for _, probe := range slices.Sorted(maps.Keys(result.probes)) {
		times := slices.Sorted(slices.Values(result.probes[probe].Times))
		r.add(s.system, probe.Median(), microseconds(load.Quantile(times, 0.5))/1000)
		r.add(s.system, probe.Longest(), microseconds(load.Quantile(times, 1))/1000)
		r.add(s.system, probe.Failed(), float64(result.probes[probe].Failed))
	}
	if s.countsElections() {
		r.add(s.system, report.LeaderChanges, float64(result.elections))
	}
}

// check returns an error if the flood has caused an election or has made a probe fail.
func (r floodResult) check() error {
	var errs []error
	if r.elections > 0 {
		errs = append(errs, fmt.Errorf("%d elections happened", r.elections))
	}
	for _, probe := range slices.Sorted(maps.Keys(r.probes)) {
		if l := r.probes[probe]; l.Failed > 0 {
			err := fmt.Errorf("%s: %d of %d failed, such as: %w", probe, l.Failed, len(l.Times), l.FirstError)
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
