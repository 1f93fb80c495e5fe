package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/proof/disk"
	"github.com/lookupd/lookupd/test/proof/fault"
	"github.com/lookupd/lookupd/test/proof/load"
	"github.com/lookupd/lookupd/test/proof/round"
	"github.com/lookupd/lookupd/test/proof/witness"
)

// fiveOf: every so many rounds have five peers, the others three.
const fiveOf = 4

// A round has non-voters if its seed leaves this remainder. The period is coprime with those of mixedPlan.variant.
const nonVoterPeriod, nonVoterRemainder = 11, 2

// roundTimeout is how long a round may take in addition to its time with faults. It includes the checks.
const roundTimeout = 6 * time.Minute

// mixed runs mixed rounds, each in a process and, where the machine allows it, a
// network of its own.
func mixed(ctx context.Context, args []string) error {
	fs := flag.NewFlagSet("mixed", flag.ContinueOnError)
	rounds := fs.Int("rounds", 0, "how many `rounds`; 0: as many as fit into -for")
	length := fs.Duration("for", 0, "how `long` in all, if -rounds is not given")
	peers := fs.Int("peers", 0, "how many `voters` each round has; 0: three, and five in each fourth")
	each := fs.Duration("round", 75*time.Second, "how `long` each round has faults")
	seed := fs.Uint64("seed", rand.Uint64N(1<<32), "`number` that all that is random comes from")
	kinds := fs.String("faults", "", "`names` of the faults, with semicolons; empty: all; none: none")
	binary := fs.String("binary", "", "`path` of a lookupd, with the witness unless -shipped; empty: build one")
	operators := fs.String("lookupctl", "", "`path` of lookupctl; empty: build one")
	parallel := fs.Int("parallel", 1, "`number` of rounds that run at once")
	shipped := fs.Bool("shipped", false, "run lookupd as released, without the witness; fewer checks apply")
	old := fs.String("old-binary", "", oldBinaryUsage)
	if err := fs.Parse(args); err != nil {
		return err
	}
	if *parallel < 1 {
		return errors.New("-parallel must be at least 1")
	}
	h, err := newHarness(ctx, *seed)
	if err != nil {
		return err
	}
	defer h.close()
	path, lookupctl := *binary, *operators
	if path == "" {
		edits := witness.Edits
		if *shipped {
			edits = nil
		}
		if path, err = h.build("lookupd", edits...); err != nil {
			return err
		}
	}
	if lookupctl == "" {
		if lookupctl, err = lab.Build(h.ctx, h.dir, lab.Command("lookupctl")); err != nil {
			return err
		}
	}
	if !*shipped && *old == "" {
		if *old, err = h.buildRelease(); err != nil {
			return err
		}
	}
	sum, err := h.mixed(mixedPlan{
		binary: path, old: *old, lookupctl: lookupctl, rounds: *rounds, most: 2 * *rounds, parallel: *parallel,
		length: *length, each: *each, peers: *peers, kinds: *kinds, seed: *seed, shipped: *shipped,
	})
	fmt.Printf("%d rounds: %v, %s\n", sum.rounds, sum.counts, verdict(sum.violations, err))
	if thin := sum.tooThin(); len(sum.violations) == 0 && len(thin) > 0 {
		err = errors.Join(err, fmt.Errorf("mixed: the run tested too little: %s", strings.Join(thin, "; ")))
	}
	return errors.Join(err, failed("mixed", sum.violations))
}

type mixedPlan struct {
	binary string
	// lookupctl is as in round.Config.
	lookupctl string
	old       string // old is the path of the release that some peers run, or empty.
	// shipped, repairChannels, staleMode and failFast are as in round.Config.
	shipped             bool
	repairChannels      bool
	staleMode, failFast bool
	parallel            int
	rounds              int
	// most is up to how many rounds are run, if fewer tested too little: the
	// machine may be busy for some minutes.
	most   int
	length time.Duration
	each   time.Duration
	peers  int // 0: three, and five in each fourth round
	kinds  string
	seed   uint64
	// inactive is as in round.Config.
	inactive time.Duration
	// topics is as in load.Config; 0: its default. With few of them what was
	// refused is soon asked again; with many it stands alone.
	topics int
	// pause is as in load.Config; 0 selects its default.
	pause time.Duration
}

// mixed runs the rounds and adds them up. The directory of
// a round that found something is kept.
func (h *harness) mixed(plan mixedPlan) (*totals, error) {
	sum := newTotals()
	if err := lab.Missing(); err != nil {
		if err := notRun("faults of the network", err); err != nil {
			return sum, err
		}
	}
	if !h.network {
		plan.parallel = 1 // Rounds that share the loopback interface could take each other's ports.
	}
	began := time.Now()
	var mu sync.Mutex // It guards sum, started, failure and h.keep.
	var started int
	var failure error
	next := func(worker int) (n int, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		more := time.Since(began) < plan.length
		if plan.rounds > 0 {
			// Extra rounds make up for a lack of CPU time, so they run one at a time.
			more = started < plan.rounds || worker == 0 && started < plan.most && len(sum.tooThin()) > 0
		}
		if !more || failure != nil || h.ctx.Err() != nil {
			return 0, false
		}
		started++
		return started - 1, true
	}
	var wg sync.WaitGroup
	for worker := range plan.parallel {
		wg.Go(func() {
			for n, ok := next(worker); ok; n, ok = next(worker) {
				result, dir, err := h.round(plan.variant(n))
				mu.Lock()
				if err == nil {
					err = h.record(sum, result, dir)
				}
				failure, h.keep = errors.Join(failure, err), h.keep || err != nil && h.ctx.Err() == nil
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return sum, failure
}

// variant returns the plan, the seed and the cluster size of round n. The seed decides the flags and the releases, so
// that it reproduces the round. The periods are coprime, so that all combinations occur.
func (p mixedPlan) variant(n int) (plan mixedPlan, seed uint64, peers int) {
	seed, peers = p.seed+uint64(n), cmp.Or(p.peers, 3)
	if p.peers == 0 && n%fiveOf == fiveOf-1 {
		peers = 5
	}
	p.staleMode = seed%5 < 2
	if seed%3 != 0 || peers == 1 {
		p.old = ""
	}
	p.repairChannels = seed%7 < 2
	return p, seed, peers
}

// nonVoters returns how many non-voters a round has. Two make a minority of the voters a majority of the peers.
func nonVoters(seed uint64, voters int) int {
	if seed%nonVoterPeriod != nonVoterRemainder || voters < 3 {
		return 0
	}
	return 2
}

// record adds a round to the totals and prints it. It removes the round's directory unless there was a violation.
func (h *harness) record(sum *totals, result *round.Result, dir string) error {
	sum.add(result)
	fmt.Printf("%s  %v\n", time.Now().Format(time.TimeOnly), result)
	for _, problem := range result.Problems {
		fmt.Printf("    thin: %s\n", problem)
	}
	found := result.Violations()
	if len(found) == 0 {
		return os.RemoveAll(dir)
	}
	fmt.Printf("    VIOLATIONS, %s is kept:\n      %s\n", dir, strings.Join(found, "\n      "))
	h.keep = true
	return nil
}

// totals is the sum of the rounds of a run.
type totals struct {
	rounds, faults    int
	seconds           float64
	ops               map[string]map[string]int // by kind and outcome
	readsDuringFaults int
	counts            map[string]int // what the run's last line reports
	violations        []string
}

// repairKeys are the keys of totals.counts for the rounds with one kind of repair.
type repairKeys struct{ rounds, repairs, hidden string }

func repairKeysOf(repairChannels bool) repairKeys {
	kind := "the default repair"
	if repairChannels {
		kind = "-repair-channels"
	}
	return repairKeys{"rounds with " + kind, "topics repaired by " + kind, "nsqds hidden from a lookup by " + kind}
}

func newTotals() *totals {
	return &totals{ops: map[string]map[string]int{}, counts: map[string]int{}}
}

func (t *totals) add(r *round.Result) {
	t.rounds++
	t.faults += len(r.Faults)
	t.seconds += r.Seconds
	t.readsDuringFaults += r.ReadsDuringFaults
	for kind, outcomes := range r.Ops {
		if t.ops[kind] == nil {
			t.ops[kind] = map[string]int{}
		}
		for outcome, n := range outcomes {
			t.ops[kind][outcome] += n
		}
	}
	if r.NonVoters > 0 {
		t.counts["rounds with non-voters"]++
	}
	if r.StaleMode {
		t.counts["rounds with -on-no-quorum=stale"]++
	}
	keys := repairKeysOf(r.RepairChannels)
	t.counts[keys.rounds]++
	t.counts[keys.repairs] += r.Witness.Repairs
	t.counts[keys.hidden] += r.Witness.Hidden
	if len(r.OldPeers) > 0 {
		t.counts["rounds with peers of "+lab.LatestRelease]++
	}
	t.counts["operations checked"] += r.Witness.Checked
	t.counts["fallback responses checked"] += r.Witness.Fallbacks
	t.counts["waits of lookups"] += r.LookupWaits
	t.counts["queued changes checked in time"] += r.Witness.Queued
	t.counts["late REGISTERs that a delete refused"] += r.Witness.Overtaken
	t.counts["leaders of a minority (ADR 19)"] += r.MinorityLeaders
	for _, v := range r.Violations() {
		t.violations = append(t.violations, fmt.Sprintf("seed %d: %s", r.Seed, v))
	}
}

// tooThin returns why the rounds, if there are any, tested too little.
func (t *totals) tooThin() []string {
	if t.rounds == 0 {
		return nil
	}
	why := round.Thin(t.ops, t.seconds, t.readsDuringFaults, t.faults > 0)
	for _, keys := range []repairKeys{repairKeysOf(false), repairKeysOf(true)} {
		repairs, hidden := t.counts[keys.repairs], t.counts[keys.hidden]
		sawRepairs := repairs > 0 && hidden > 0
		if t.counts[keys.rounds] > 0 && !sawRepairs {
			why = append(why, fmt.Sprintf("the %s saw %d repairs and %d hidden nsqds", keys.rounds, repairs, hidden))
		}
	}
	return why
}

// round runs one round in a process of its own.
func (h *harness) round(plan mixedPlan, seed uint64, peers int) (*round.Result, string, error) {
	dir := filepath.Join(h.dir, "round-"+strconv.FormatUint(seed, 10))
	out := filepath.Join(dir, "result.json")
	spec := supervisor.Spec{
		Name: "round", Path: h.self, Log: filepath.Join(dir, "round.log"),
		Args: []string{
			"round", "-binary", plan.binary, "-lookupctl", plan.lookupctl, "-dir", dir, "-out", out, "-peers", strconv.Itoa(peers),
			"-seed", strconv.FormatUint(seed, 10), "-length", plan.each.String(), "-faults", plan.kinds,
			"-old-binary", plan.old,
			fmt.Sprint("-stale=", plan.staleMode), fmt.Sprint("-shipped=", plan.shipped),
			fmt.Sprint("-repair-channels=", plan.repairChannels),
			fmt.Sprint("-fail-fast=", plan.failFast), "-pause", cmp.Or(plan.pause, load.DefaultConfig().Pause).String(),
			"-inactive", plan.inactive.String(), "-topics", strconv.Itoa(cmp.Or(plan.topics, load.DefaultConfig().Topics)),
		},
	}
	if h.network {
		spec.Wrap, spec.Env = lab.Wrap(), []string{lab.Env("round")}
	}
	p := h.group.NewProcess(spec)
	if err := p.Start(); err != nil {
		return nil, dir, err
	}
	select {
	case <-p.Exited():
	case <-h.ctx.Done():
		return nil, dir, errors.Join(context.Cause(h.ctx), p.Kill())
	case <-time.After(plan.each + roundTimeout):
		return nil, dir, fmt.Errorf("round with seed %d does not end: %w\n%s", seed, p.Kill(), p.LogTail())
	}
	data, err := os.ReadFile(out)
	if err != nil {
		return nil, dir, fmt.Errorf("round with seed %d gave no result: exit code %d\n%s", seed, p.ExitCode(), p.LogTail())
	}
	result := new(round.Result)
	return result, dir, json.Unmarshal(data, result)
}

// oneRound is the process of a round.
func oneRound(ctx context.Context, args []string) error {
	fs := flag.NewFlagSet("round", flag.ContinueOnError)
	cfg := round.Config{Load: load.DefaultConfig()}
	fs.StringVar(&cfg.Binary, "binary", "", "`path` of a lookupd with the witness")
	fs.StringVar(&cfg.Lookupctl, "lookupctl", "", "`path` of lookupctl; empty: operators do nothing")
	fs.StringVar(&cfg.Dir, "dir", "", "`path` of the directory that takes everything")
	fs.IntVar(&cfg.Peers, "peers", 3, "`number` of voters")
	fs.Uint64Var(&cfg.Seed, "seed", 1, "`number` that all that is random comes from")
	fs.DurationVar(&cfg.Length, "length", 75*time.Second, "how `long` there are faults")
	fs.DurationVar(&cfg.Inactive, "inactive", 0, "how `long` a peer's sessions outlive it; 0: longer than the round")
	fs.IntVar(&cfg.Load.Topics, "topics", cfg.Load.Topics, "`number` of topics that clients share")
	fs.DurationVar(&cfg.Load.Pause, "pause", cfg.Load.Pause, "mean `interval` between two operations of a client")
	fs.StringVar(&cfg.OldBinary, "old-binary", "", oldBinaryUsage)
	fs.BoolVar(&cfg.Shipped, "shipped", false, "the binary has no witness")
	fs.BoolVar(&cfg.StaleMode, "stale", false, "run the peers with -on-no-quorum=stale")
	fs.BoolVar(&cfg.RepairChannels, "repair-channels", false, "run the peers with -repair-channels")
	fs.BoolVar(&cfg.FailFast, "fail-fast", false, "stop at the first violation")
	out := fs.String("out", "", "`path` of the file that takes the result")
	kinds := fs.String("faults", "", "`names` of the faults, with semicolons; empty: all; none: none")
	if err := fs.Parse(args); err != nil {
		return err
	}
	var err error
	if cfg.Kinds, err = faultsNamed(*kinds); err != nil {
		return err
	}
	cfg.NonVoters = nonVoters(cfg.Seed, cfg.Peers)
	if lab.Inside() != "" {
		if cfg.Network, err = lab.New(); err != nil {
			return err
		}
	}
	cfg.Log = func(format string, args ...any) { fmt.Printf(format+"\n", args...) }
	result, err := round.Run(ctx, cfg)
	if err != nil {
		return err
	}
	data, err := json.Marshal(result)
	if err != nil {
		return err
	}
	return os.WriteFile(*out, data, 0o600)
}

// judge judges again what a round left.
func judge(_ context.Context, args []string) error {
	if len(args) != 1 || strings.HasPrefix(args[0], "-") {
		return errors.New("usage: proof judge DIRECTORY")
	}
	witness, porcupine, entries, err := round.Judge(args[0], false, false)
	if err != nil {
		return err
	}
	fmt.Printf("%d entries, %d operations by the witness, %d by porcupine\n", entries, witness.Checked, porcupine.Checked)
	return failed("round", append(witness.Violations, porcupine.Violations...))
}

func faultsNamed(list string) ([]fault.Kind, error) {
	all := append(fault.All(), disk.Kinds(nil)...)
	switch list {
	case "":
		return all, nil
	case "none":
		return nil, nil
	}
	var kinds []fault.Kind
	for _, name := range strings.Split(list, ";") {
		i := slices.IndexFunc(all, func(k fault.Kind) bool { return k.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no fault %q", name)
		}
		kinds = append(kinds, all[i])
	}
	return kinds, nil
}
