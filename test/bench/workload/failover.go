package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

const (
	probeInterval = 10 * time.Millisecond
	// The slow probes make sure that some requests begin in the middle of an election.
	slowProbes        = 10
	slowProbeInterval = 150 * time.Millisecond
	// steadyTime is how long the probes run at least, both before and after the fault.
	steadyTime = 300 * time.Millisecond
)

// outages holds the result of each round by fault, which is report.Kill or report.Freeze.
type outages map[string][]load.Outage

// failover measures what the clients of the followers see when the leader is killed or frozen. etcd spends most of
// its rounds waiting for timeouts, so it runs concurrently with the lookupd clusters, which take turns.
func (b *Bench) failover(ctx context.Context) error {
	type cluster struct {
		name, path string
		peers      int
	}
	clusters := []cluster{
		{report.Lookupd, b.Binaries.Lookupd, 3},
		{report.Baseline, b.Binaries.Baseline, 3},
		{report.Lookupd5, b.Binaries.Lookupd, 5},
		{report.Baseline5, b.Binaries.Baseline, 5},
	}
	clusters = slices.DeleteFunc(clusters, func(c cluster) bool { return c.path == "" })
	results, errs := make([]outages, len(clusters)+1), make([]error, len(clusters)+1)
	var wg sync.WaitGroup
	etcd := len(clusters)
	wg.Go(func() {
		results[etcd], errs[etcd] = b.failoverRounds(ctx, func(f *target.Fleet) (*target.Target, error) {
			return f.Etcd(ctx, report.Etcd)
		})
	})
	for i, c := range clusters {
		results[i], errs[i] = b.failoverRounds(ctx, func(f *target.Fleet) (*target.Target, error) {
			return f.LookupdWith(ctx, c.name, target.LookupdConfig{Path: c.path, Peers: c.peers, TLS: true})
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}

	rows := [][]string{{"failure", "system, peers", "rounds", "median gap", "longest gap", "refused requests"}}
	for _, fault := range []string{report.Kill, report.Freeze} {
		for i, c := range clusters {
			rows = append(rows, b.recordOutages(fault, c.name, results[i][fault]))
		}
		rows = append(rows, b.recordOutages(fault, report.Etcd, results[etcd][fault]))
	}
	b.Run.Tables = append(b.Run.Tables, report.Table{Name: "failover", Rows: rows})
	return nil
}

// recordOutages adds the rounds to the run and returns their row of the table.
func (b *Bench) recordOutages(fault, system string, rounds []load.Outage) []string {
	gap := report.Key{Workload: fault, System: system, Metric: report.Gap}
	var requests, refused int
	for _, o := range rounds {
		b.Run.Add(gap, o.Gap.Seconds()*1000)
		requests, refused = requests+o.Requests, refused+o.Refused
	}
	refusals := "not counted" // etcd's probes time out early on purpose.
	if system != report.Etcd {
		b.Run.Add(report.Key{Workload: fault, System: system, Metric: report.Lost}, float64(refused))
		refusals = fmt.Sprintf("%d of %d", refused, requests)
	}
	s := b.Run.Spread(gap)
	median, longest := fmt.Sprintf("%.0f ms", s.Median), fmt.Sprintf("%.0f ms", s.High)
	return []string{fault, system, fmt.Sprint(len(rounds)), median, longest, refusals}
}

func (b *Bench) failoverRounds(
	ctx context.Context, start func(*target.Fleet) (*target.Target, error),
) (outages, error) {
	result := outages{}
	return result, b.withFleet(func(f *target.Fleet) error {
		t, err := start(f)
		if err != nil {
			return err
		}
		for _, fault := range []string{report.Kill, report.Freeze} {
			for round := range b.Run.Sizes.Failovers {
				o, err := failLeader(ctx, t, fault)
				if err != nil {
					return fmt.Errorf("%s, %s, round %d: %w", t.Name, fault, round+1, err)
				}
				if o.Refused > 0 && t.Name != report.Etcd {
					b.logf("%s, %s, round %d: gap of %v: %v", t.Name, fault, round+1, o.Gap, o.FirstError)
				}
				result[fault] = append(result[fault], o)
			}
			b.logf("%s, %s", t.Name, fault)
		}
		return nil
	})
}

// failLeader runs one round. When it returns, the old leader is back in the cluster.
func failLeader(ctx context.Context, t *target.Target, fault string) (load.Outage, error) {
	leader := t.Nodes[0]
	inject, repair := leader.Kill, leader.Start
	if fault == report.Freeze {
		inject = func() error { return leader.Signal(syscall.SIGSTOP) }
		repair = func() error { return leader.Signal(syscall.SIGCONT) }
	}
	probes := load.NewProbes(ctx)
	defer probes.Stop()
	if err := addProbes(probes, t.Nodes[1:]); err != nil {
		return load.Outage{}, err
	}
	if err := probes.Wait(time.Now().Add(steadyTime + rand.N(steadyTime))); err != nil {
		return load.Outage{}, err
	}
	if err := t.Settle(ctx); err != nil {
		return load.Outage{}, err
	}
	if t.Nodes[0] != leader {
		return load.Outage{}, errors.New("the leader changed before the fault was injected")
	}
	if err := inject(); err != nil {
		return load.Outage{}, err
	}
	if err := probes.Wait(time.Now().Add(steadyTime)); err != nil {
		return load.Outage{}, err
	}
	outage := probes.Stop()
	if err := repair(); err != nil {
		return outage, err
	}
	return outage, t.WaitReady(ctx)
}

func addProbes(probes *load.Probes, followers []*target.Node) error {
	for _, n := range followers {
		if n.Etcd != "" {
			if err := probes.Etcd(n.Etcd, probeInterval); err != nil {
				return err
			}
			continue
		}
		probes.Register(n.V1, probeInterval)
		probes.Lookup(n.HTTP, probeInterval)
		for range slowProbes / len(followers) {
			probes.Register(n.V1, slowProbeInterval)
		}
	}
	return nil
}
