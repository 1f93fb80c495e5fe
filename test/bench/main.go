// Command bench measures lookupd beside nsqlookupd, etcd and another build of
// itself, on one machine and in turn. docs/dev/benchmarks.md says how to read it.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/scenario"
	"github.com/lookupd/lookupd/test/bench/target"
	"github.com/lookupd/lookupd/test/bench/workload"
	"github.com/lookupd/lookupd/test/lab"
)

func main() {
	args := os.Args[1:]
	if len(args) == 1 && args[0] == load.Role {
		os.Exit(load.Main())
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err := run(ctx, args); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) > 0 {
		switch args[0] {
		case "report":
			return writeReport(args[1:])
		case "gate":
			return gate(ctx, args[1:])
		case "compare":
			return compare(ctx, args[1:])
		case scenario.Role:
			return scenario.Main(ctx)
		}
	}
	return measure(ctx, args)
}

// smallTopics is the size of the small registry.
const smallTopics = 10

// options are the flags of a run.
type options struct {
	only, json, lookupd, baseline string
	etcd                          string
	rounds, etcdClients           int
	each, warm                    time.Duration
	quick                         bool
	topics, consumers, nsqds      int
	crowdFor, startWithin         time.Duration
	baselineCommit                string
	failovers, busyLoops          int
	stabilityFor, rollingFor      time.Duration
	trials, faults, messages      int
	scenarios                     regexp.Regexp
	portable                      []string // The flags that were set, except for those that name local files or builds.
}

func parse(args []string) (options, []string, error) {
	var o options
	fs := flag.NewFlagSet("bench", flag.ContinueOnError)
	fs.StringVar(&o.only, "only", "", "`parts` to measure, with commas, of "+strings.Join(workload.Parts(), ", "))
	fs.IntVar(&o.rounds, "rounds", 5, "`number` of samples of each system in each workload")
	fs.DurationVar(&o.each, "each", 1500*time.Millisecond, "`duration` of a sample")
	fs.DurationVar(&o.warm, "warm", 250*time.Millisecond, "`duration` of load before each sample")
	fs.StringVar(&o.json, "json", "bench.json", "`file` for all figures")
	fs.StringVar(&o.lookupd, "lookupd", "", "`path` of a lookupd to measure instead of the one in this repository")
	fs.StringVar(&o.baseline, "baseline", "", "`path` of a second lookupd, such as an older build, to measure in turn with the first")
	fs.StringVar(&o.etcd, "etcd", "", "`path` of an etcd to measure instead of the version in test/go.mod")
	fs.IntVar(&o.etcdClients, "etcd-clients", 8, "`number` of etcd clients, each with one connection, that all of etcd's load shares")
	fs.IntVar(&o.topics, "topics", 10_000, "`number` of topics in the large registry of lookup, lists and mixed")
	fs.IntVar(&o.consumers, "consumers", 20_000, "`number` of consumers in the parts crowd and rolling")
	fs.IntVar(&o.nsqds, "nsqds", 5000, "`number` of nsqds in the part crowd")
	fs.DurationVar(&o.crowdFor, "crowd-for", 4*time.Minute, "`duration` of the part crowd")
	fs.DurationVar(&o.startWithin, "start-within", 0, "`duration` in which the nsqds of the part crowd start; 0 is all at once")
	fs.DurationVar(&o.rollingFor, "rolling-for", 2*time.Minute,
		"`duration` of a restart of all nsqds in the parts rolling and rolling-cost")
	fs.StringVar(&o.baselineCommit, "baseline-commit", "", "`commit` from which to build the baseline")
	fs.IntVar(&o.failovers, "failovers", 50, "`number` of kills, and of freezes, in the part failover")
	fs.DurationVar(&o.stabilityFor, "stability-for", time.Minute, "`duration` of the part stability")
	fs.IntVar(&o.busyLoops, "busy-loops", 4*runtime.NumCPU(), "`number` of busy loops in the part stability")
	fs.IntVar(&o.trials, "trials", 100, "`number` of new nsqds for each condition of the part discovery-latency")
	fs.IntVar(&o.faults, "faults", 12, "`number` of times that the part discovery-faults injects each fault")
	fs.IntVar(&o.messages, "messages", 1_000_000, "`number` of messages in the part discovery-publish")
	fs.TextVar(&o.scenarios, "scenarios", regexp.MustCompile(""),
		"`regexp` that selects scenarios of the parts fleet, rolling, flood, startup, delivery, "+
			"availability and stability")
	fs.BoolVar(&o.quick, "quick", false, "small data sets, to see that everything runs; the figures mean nothing")
	fs.Usage = func() {
		_, _ = fmt.Fprintln(fs.Output(), "bench measures; bench report FILE writes a run into docs/performance.md.")
		_, _ = fmt.Fprintln(fs.Output(), "bench gate checks that every channel gets its messages during faults.")
		_, _ = fmt.Fprintln(fs.Output(), "bench compare fails if lookupd is slower than a baseline.")
		fs.PrintDefaults()
	}
	if err := fs.Parse(args); err != nil {
		return o, nil, err
	}
	if fs.NArg() > 0 {
		return o, nil, fmt.Errorf("what is %q?", fs.Arg(0))
	}
	if o.rounds < 1 || o.each <= 0 || o.warm < 0 || o.etcdClients < 1 {
		return o, nil, errors.New("-rounds, -each and -etcd-clients must be above 0")
	}
	if o.failovers < 1 || o.stabilityFor <= 0 || o.busyLoops < 0 {
		return o, nil, errors.New("-failovers and -stability-for must be above 0, and -busy-loops at least 0")
	}
	if o.rollingFor <= 0 || o.trials < 1 || o.faults < 1 || o.messages < 1 {
		return o, nil, errors.New("-rolling-for, -trials, -faults and -messages must be above 0")
	}
	if o.topics <= smallTopics {
		return o, nil, fmt.Errorf("-topics must be above %d", smallTopics)
	}
	if o.baseline != "" && o.baselineCommit != "" {
		return o, nil, errors.New("-baseline and -baseline-commit are mutually exclusive")
	}
	fs.Visit(func(f *flag.Flag) {
		if slices.Contains([]string{"json", "lookupd", "baseline", "baseline-commit", "etcd"}, f.Name) {
			return
		}
		value := f.Value.String()
		if f.Name == "scenarios" {
			value = "'" + value + "'"
		}
		o.portable = append(o.portable, "-"+f.Name+"="+value)
	})
	parts, err := workload.ParseParts(o.only)
	return o, parts, err
}

func sizes(o options) report.Sizes {
	s := report.Sizes{
		Rounds: o.rounds, Small: smallTopics, Large: o.topics, Channels: 5, Holders: 3,
		Few: 56, Many: 55_556, HugeProducers: 999, // 1,008 and 1,000,008 registrations
		StormProducers: 1000, StormTopics: 100, ReturnTopics: 200, ReturnChannels: 10,
		ReturnMany: 10_000, IdleSessions: 10_000, Failovers: o.failovers, IsolatedWrites: 300,
		Consumers: o.consumers, NSQDs: o.nsqds, IdleNSQDs: 2000, FleetNSQDs: [3]int{20, 200, 2000},
		Trials: o.trials, Faults: o.faults, Messages: o.messages,
	}
	if o.quick {
		s.Large, s.Many, s.HugeProducers = 50, 500, 99
		s.StormProducers, s.StormTopics, s.IdleSessions, s.IsolatedWrites = 50, 10, 200, 10
		s.FleetNSQDs = [3]int{5, 20, 50}
		s.Trials, s.Faults, s.Messages = min(s.Trials, 2), 1, min(s.Messages, 20_000)
		s.Failovers = min(s.Failovers, 2)
		s.ReturnTopics, s.ReturnMany, s.Consumers, s.NSQDs, s.IdleNSQDs = 20, 100, 200, 50, 50
	}
	return s
}

func measure(ctx context.Context, args []string) error {
	o, parts, err := parse(args)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "lookupd-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	given := target.Binaries{Lookupd: o.lookupd, Baseline: o.baseline, Etcd: o.etcd}
	binaries, err := target.Build(ctx, dir, given, o.baselineCommit, workload.Others(parts))
	if err != nil {
		return err
	}
	r := &report.Run{
		Date: time.Now().UTC().Format(time.DateTime) + " UTC", Command: strings.Join(append([]string{"bench"}, args...), " "),
		Machine: report.ThisMachine(), Versions: versions(ctx, binaries, o), Sizes: sizes(o),
		Flags: o.portable, Quick: o.quick,
	}
	if o.lookupd == "" {
		r.Commit = r.Versions["lookupd"]
	}
	limits := strings.Join(target.LookupdLimits(), " ")
	r.Notes = append(r.Notes, "lookupd's limits were raised, since all clients have one address, "+
		"but not for startup on loopback, idle-repair, crowd, rolling, flood, failover, stability, availability "+
		"and discovery: "+limits)
	if o.quick {
		r.Notes = append(r.Notes, "QUICK: small sizes, the figures mean nothing")
	}
	b := &workload.Bench{
		Window: load.Window{Warm: o.warm, For: o.each}, Dir: dir, Binaries: binaries, EtcdClients: o.etcdClients,
		Run: r, Log: os.Stderr, Quick: o.quick, CrowdFor: o.crowdFor, StartWithin: o.startWithin,
		Scenarios: &o.scenarios, StabilityFor: o.stabilityFor, BusyLoops: o.busyLoops, RollingFor: o.rollingFor,
	}
	began := time.Now()
	err = b.Do(ctx, parts, func() error { return r.Write(o.json) })
	fmt.Fprintf(os.Stderr, "all took %.0f s\n", time.Since(began).Seconds())
	return errors.Join(err, report.WriteText(os.Stdout, r))
}

// versions names what was measured.
func versions(ctx context.Context, b target.Binaries, o options) map[string]string {
	v := map[string]string{
		"nsqlookupd": target.ModuleVersion(b.NSQLookupd, "github.com/nsqio/nsq"),
		"etcd":       target.ModuleVersion(b.Etcd, "go.etcd.io/etcd/server/v3"),
		"Go":         target.GoVersion(b.Lookupd),
		"lookupd":    o.lookupd,
	}
	if o.lookupd == "" {
		out, err := exec.CommandContext(ctx, "git", "describe", "--tags", "--always", "--dirty").Output()
		if err != nil {
			out = []byte("unknown")
		}
		v["lookupd"] = strings.TrimSpace(string(out))
	}
	if o.etcd != "" { // A distribution's package has no module versions.
		out, _ := exec.CommandContext(ctx, o.etcd, "--version").Output()
		line, _, _ := strings.Cut(string(out), "\n")
		v["etcd"] = cmp.Or(strings.TrimPrefix(line, "etcd Version: "), "unknown")
	}
	if b.Baseline != "" {
		v["baseline"] = cmp.Or(o.baselineCommit, o.baseline)
	}
	return v
}

// writeReport writes the charts and the table of docs/performance.md.
func writeReport(args []string) error {
	if len(args) != 1 {
		return errors.New("report needs the JSON file of one run")
	}
	r, err := report.Read(args[0])
	if err != nil {
		return err
	}
	root, err := lab.Root()
	if err != nil {
		return err
	}
	return report.WritePage(filepath.Join(root, "docs"), r)
}
