// Package workload says what is done to the targets and what is noted of it.
//
// Systems that are compared are measured in turn, one sample of each per round,
// so that what else the machine does meets all of them.
package workload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/push"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

// Bench is one run.
type Bench struct {
	Window   load.Window // of each sample
	Dir      string      // for all data
	Binaries target.Binaries
	// EtcdClients is how many clients all workers of etcd's load share.
	EtcdClients int
	Run         *report.Run // takes what is measured
	Log         io.Writer   // takes a line per step
	Quick       bool        // waits are short too
	// CrowdFor is how long the part crowd takes, StartWithin when all its nsqds have started.
	CrowdFor, StartWithin time.Duration
	// RollingFor is the time over which the part rolling spreads its restarts.
	RollingFor time.Duration
	// Scenarios selects scenarios by name, in the parts that have them.
	Scenarios *regexp.Regexp
	// StabilityFor is how long each disturbance of the part stability lasts.
	StabilityFor time.Duration
	// BusyLoops is how many processes cause its CPU starvation.
	BusyLoops int

	only []string
}

// group is parts that share targets and data.
type group struct {
	parts  []string
	run    func(*Bench, context.Context) error
	others target.Systems // What the parts need besides lookupd.
}

func groups() []group {
	return []group{
		{[]string{"lookup", "lists", "mixed"}, (*Bench).reads, target.NSQ | target.Etcd},
		{[]string{"register"}, (*Bench).register, target.Etcd},
		{[]string{"repeat"}, (*Bench).repeat, target.NSQ},
		{[]string{"startup"}, (*Bench).startup, target.NSQ},
		{[]string{"fleet"}, (*Bench).fleet, target.NSQ},
		{[]string{"storm"}, (*Bench).storm, target.NSQ},
		{[]string{"return"}, (*Bench).returns, target.NSQ},
		{[]string{"isolated"}, (*Bench).isolated, target.NSQ | target.Etcd},
		{[]string{"follower"}, (*Bench).follower, 0},
		{[]string{"memory"}, (*Bench).memory, target.NSQ},
		{[]string{"idle"}, (*Bench).idle, 0},
		{[]string{"idle-repair"}, (*Bench).idleRepair, 0},
		{[]string{"churn"}, (*Bench).churn, target.NSQ},
		{[]string{"regression"}, (*Bench).regression, 0},
		{[]string{"fallback"}, (*Bench).fallback, 0},
		{[]string{"failover"}, (*Bench).failover, target.Etcd},
		{[]string{"stability"}, (*Bench).stability, 0},
		{[]string{"availability"}, (*Bench).availability, target.NSQ},
		{[]string{"delivery"}, (*Bench).delivery, target.NSQ},
		{[]string{"discovery-cost"}, (*Bench).discoveryCost, 0},
		{[]string{"discovery-latency"}, discovery("discovery-latency", push.Latency), target.NSQ},
		{[]string{"discovery-faults"}, discovery("discovery-faults", push.Faults), target.NSQ},
		{[]string{"discovery-publish"}, discovery("discovery-publish", push.Publish), target.NSQ},
		{[]string{"discovery-rate"}, discovery("discovery-rate", push.Rate), target.NSQ},
		{[]string{"huge"}, (*Bench).huge, 0},
		{[]string{"answers"}, (*Bench).answers, 0},
		{[]string{"crowd"}, (*Bench).crowd, 0},
		{[]string{"rolling"}, (*Bench).rolling, 0},
		{[]string{"rolling-cost"}, (*Bench).rollingCost, target.NSQ},
		{[]string{"flood"}, (*Bench).flood, target.NSQ},
	}
}

// Parts names all that can be measured.
func Parts() []string {
	var parts []string
	for _, g := range groups() {
		parts = append(parts, g.parts...)
	}
	return parts
}

// ParseParts splits a list with commas and checks its words; "" means all.
func ParseParts(list string) ([]string, error) {
	if list == "" {
		return Parts(), nil
	}
	words := strings.Split(list, ",")
	for _, w := range words {
		if !slices.Contains(Parts(), w) {
			return nil, fmt.Errorf("there is no part %q; parts are %s", w, strings.Join(Parts(), ", "))
		}
	}
	return words, nil
}

// Others returns the systems that the parts need besides lookupd.
func Others(parts []string) (others target.Systems) {
	for _, g := range groups() {
		if slices.ContainsFunc(g.parts, func(part string) bool { return slices.Contains(parts, part) }) {
			others |= g.others
		}
	}
	return others
}

// Do measures the parts and calls done after each group of them. What fails is
// noted, and the rest goes on.
func (b *Bench) Do(ctx context.Context, parts []string, done func() error) error {
	b.only = parts
	var errs []error
	for _, g := range groups() {
		if !slices.ContainsFunc(g.parts, b.wants) || ctx.Err() != nil {
			continue
		}
		if err := g.run(b, ctx); err != nil {
			err = fmt.Errorf("%s: %w", strings.Join(g.parts, ", "), err)
			b.note("FAILED: " + err.Error())
			errs = append(errs, err)
		}
		if err := done(); err != nil {
			return err
		}
	}
	return errors.Join(append(errs, ctx.Err())...)
}

func (b *Bench) wants(part string) bool { return slices.Contains(b.only, part) }

func (b *Bench) logf(format string, args ...any) {
	fmt.Fprintf(b.Log, "%s  %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// note adds a line to the report.
func (b *Bench) note(line string) {
	b.logf("%s", line)
	b.Run.Notes = append(b.Run.Notes, line)
}

// withFleet runs do with targets that end with it.
func (b *Bench) withFleet(do func(*target.Fleet) error) error {
	fleet, err := target.NewFleet(b.Dir, b.Binaries)
	if err != nil {
		return err
	}
	return errors.Join(do(fleet), fleet.Close())
}

// lookupds starts three peers, and three of the baseline if there is one.
func (b *Bench) lookupds(ctx context.Context, f *target.Fleet) ([]*target.Target, error) {
	three, err := f.Lookupd(ctx, report.Lookupd, b.Binaries.Lookupd)
	if err != nil || b.Binaries.Baseline == "" {
		return []*target.Target{three}, err
	}
	baseline, err := f.Lookupd(ctx, report.Baseline, b.Binaries.Baseline)
	return []*target.Target{three, baseline}, err
}

// besideNSQ starts them and so many nsqlookupds.
func (b *Bench) besideNSQ(ctx context.Context, f *target.Fleet, name string, daemons int) ([]*target.Target, error) {
	targets, err := b.lookupds(ctx, f)
	if err != nil {
		return nil, err
	}
	nsq, err := f.NSQLookupd(ctx, name, daemons)
	return append(targets, nsq), err
}

// pause waits.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
