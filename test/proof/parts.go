package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/overlay"
	"github.com/lookupd/lookupd/test/proof/disk"
	"github.com/lookupd/lookupd/test/proof/fault"
	"github.com/lookupd/lookupd/test/proof/witness"
)

// part is what the verbs that are not mixed rounds have in common.
type part struct {
	*harness
	kind   string
	n      int
	binary string
	only   string
	first  bool

	old       string // Only orphans and reverts use old.
	lookupctl string // Only reverts uses lookupctl.
}

// newPart parses the flags of a verb that does something n times, and builds a
// lookupd with the edits.
func newPart(ctx context.Context, kind string, n int, args []string, edits ...overlay.Edit) (*part, error) {
	fs := flag.NewFlagSet(kind, flag.ContinueOnError)
	count := fs.Int("n", n, "how `many`")
	seed := fs.Uint64("seed", rand.Uint64N(1<<32), "`number` that all that is random comes from")
	binary := fs.String("binary", "", "`path` of a lookupd; empty: build one")
	only := fs.String("only", "", "part of the `names` of what is done; empty: all")
	first := fs.Bool("first", false, "end at the first broken promise")
	var old, lookupctl string
	if kind == "orphans" || kind == "reverts" {
		fs.StringVar(&old, "old-binary", "", oldBinaryUsage)
	}
	if kind == "reverts" {
		fs.StringVar(&lookupctl, "lookupctl", "", "`path` of a lookupctl; empty: build one")
	}
	if err := fs.Parse(args); err != nil {
		return nil, err
	}
	h, err := newHarness(ctx, *seed)
	if err != nil {
		return nil, err
	}
	p := &part{harness: h, kind: kind, n: *count, binary: *binary, only: *only, first: *first}
	p.old, p.lookupctl = old, lookupctl
	if p.binary == "" {
		if p.binary, err = h.build("lookupd", edits...); err != nil {
			h.close()
			return nil, err
		}
	}
	return p, nil
}

// done prints the result, and keeps the directory of a run that failed.
func (p *part) done(counts map[string]int, violations []string, err error) error {
	fmt.Printf("%s: %v, %s\n", p.kind, counts, verdict(violations, err))
	p.keep = err != nil || len(violations) > 0
	return errors.Join(err, failed(p.kind, violations))
}

// notRun says loudly that this machine cannot do a part. Who wants that to be
// a failure sets LOOKUPD_FAULTS=require.
func notRun(kind string, why error) error {
	fmt.Printf("NOT RUN %s: %v\n", kind, why)
	if os.Getenv(testutil.FaultsEnv) == "require" {
		return fmt.Errorf("NOT RUN %s: %w", kind, why)
	}
	return nil
}

// earlySnapshots makes peers take a snapshot after seconds of traffic instead of half a minute. The log keeps its
// default number of trailing entries.
const earlySnapshots = "1500,0,1s"

// powerCuts cuts the power of peers' disks.
func powerCuts(ctx context.Context, args []string) error {
	if err := disk.Enter(); err != nil {
		return notRun("power cuts", err)
	}
	p, err := newPart(ctx, "power cuts", 40, args, witness.Edits...)
	if err != nil {
		return err
	}
	defer p.close()
	if err := os.Setenv(witness.EnvSnapshots, earlySnapshots); err != nil {
		return err
	}
	cfg := disk.DefaultPowerCutConfig()
	cfg.Lookupd, cfg.Dir, cfg.Seed, cfg.Cuts = p.binary, filepath.Join(p.dir, "cuts"), p.seed, p.n
	cfg.StopAtFirst = p.first
	cfg.Log = slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{Level: slog.LevelWarn}))
	r, err := disk.PowerCuts(ctx, cfg)
	var violations []string
	if r.Failed() != nil {
		violations = r.Problems
	}
	return p.done(map[string]int{
		"cuts": r.Cuts, "all peers": r.AllPeers, "majority": r.Majority, "founding": r.Founding, "during snapshot": r.DuringSnapshot,
		"acknowledged": r.Acknowledged, "lost": r.Lost, "needed hands": r.Hands, "unequal": r.Unequal,
	}, violations, err)
}

// corruption damages files of stopped peers.
func corruption(ctx context.Context, args []string) error {
	if err := disk.Enter(); err != nil {
		return notRun("corruption", err)
	}
	p, err := newPart(ctx, "corruption", 60, args, witness.Edits...)
	if err != nil {
		return err
	}
	defer p.close()
	if err := os.Setenv(witness.EnvSnapshots, earlySnapshots); err != nil {
		return err
	}
	cfg := disk.DefaultCorruptionConfig()
	cfg.Lookupd, cfg.Dir, cfg.Seed, cfg.Trials = p.binary, filepath.Join(p.dir, "corruption"), p.seed, p.n
	cfg.StopAtFirst = p.first
	cfg.Log = slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{Level: slog.LevelWarn}))
	r, err := disk.Corruptions(ctx, cfg)
	counts := map[string]int{"trials": r.Trials, "changes": r.Changes, "seeded anew": r.Reseeded}
	for kind, c := range r.ByKind {
		counts[kind+", found"], counts[kind+", harmless"], counts[kind+", broken"] = c.Found, c.Harmless, c.Broken
	}
	var violations []string
	if r.Failed() != nil {
		violations = r.Problems
	}
	return p.done(counts, violations, err)
}

// failingDisks makes the disks of running peers fail.
func failingDisks(ctx context.Context, args []string) error {
	if err := disk.Enter(); err != nil {
		return notRun("failing disks", err)
	}
	cfg := disk.DefaultFailureConfig()
	p, err := newPart(ctx, "failing disks", cfg.Faults, args, witness.Edits...)
	if err != nil {
		return err
	}
	defer p.close()
	cfg.Lookupd, cfg.Dir, cfg.Seed, cfg.Faults, cfg.Only = p.binary, filepath.Join(p.dir, "failing"), p.seed, p.n, p.only
	cfg.StopAtFirst = p.first
	cfg.Log = slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{Level: slog.LevelWarn}))
	r, err := disk.Failures(ctx, cfg)
	for _, what := range r.Lacking {
		err = errors.Join(err, notRun("a disk fault", errors.New(what)))
	}
	if err == nil && r.Failed() == nil && len(r.ByKind) == 0 && len(r.Lacking) > 0 {
		return nil // No fault could be injected, so there is no result to report.
	}
	counts := map[string]int{"acknowledged": r.Acknowledged, "acknowledged during": r.During, "lost": r.Lost, "broken": r.Broken}
	for kind, n := range r.ByKind {
		counts[kind] = n
	}
	var violations []string
	if r.Failed() != nil {
		violations = r.Problems
	}
	return p.done(counts, violations, err)
}

// pausedLeader stops leaders with lookups in their sockets. A second cluster has five peers, of which the leader and a
// follower are stopped.
func pausedLeader(ctx context.Context, args []string) error {
	p, err := newPart(ctx, "paused leader", 500, args)
	if err != nil {
		return err
	}
	defer p.close()
	r, err := p.pauseTrials(3, fault.PauseTrials, p.n, p.seed)
	var five fault.Trials
	if err == nil {
		five, err = p.pauseTrials(5, fault.MinorityTrials, max(p.n/5, 1), p.seed+1)
	}
	return p.done(map[string]int{
		"trials": r.Trials, "trials with a follower": five.Trials,
		"current": r.Current + five.Current, "refused": r.Refused + five.Refused, "stale": r.Stale + five.Stale,
	}, append(staleLookups(r), staleLookups(five)...), err)
}

// pauseTrialsFunc is fault.PauseTrials or fault.MinorityTrials.
type pauseTrialsFunc func(context.Context, *fault.Target, int) (fault.Trials, error)

func (p *part) pauseTrials(peers int, trials pauseTrialsFunc, n int, seed uint64) (r fault.Trials, err error) {
	// A stopped leader is replaced after half of its lease. Longer timeouts let it resume within the other half,
	// even on a busy machine.
	plan := fault.Plan{Peers: peers, Proxies: true, Args: []string{"-raft-timing=2"}}
	err = p.onCluster("paused", seed, plan, func(t *fault.Target) error {
		r, err = trials(p.ctx, t, n)
		return err
	})
	return r, err
}

func staleLookups(r fault.Trials) (violations []string) {
	for _, example := range r.Examples {
		violations = append(violations, example.Error())
	}
	return violations
}

// returningNSQDs has nsqds leave and return.
func returningNSQDs(ctx context.Context, args []string) error {
	p, err := newPart(ctx, "returning nsqds", 100, args)
	if err != nil {
		return err
	}
	defer p.close()
	r, err := p.returnTrials(p.n, p.seed)
	var violations []string
	for _, example := range r.Examples {
		violations = append(violations, example.Error())
	}
	return p.done(map[string]int{
		"whole": r.Whole, "some topics lost": r.Lost, "new process": r.Restarted, "another host": r.Others,
		"leaders killed": r.LeadersKilled,
	}, violations, err)
}

func (p *part) returnTrials(n int, seed uint64) (r fault.Returns, err error) {
	err = p.onCluster("returning", seed, fault.Plan{}, func(t *fault.Target) error {
		r, err = fault.ReturnTrials(p.ctx, t, n)
		return err
	})
	return r, err
}

// orphans has nsqds withdraw names while a peer is lost. A second cluster loses a peer of the latest release.
func orphans(ctx context.Context, args []string) error {
	p, err := newPart(ctx, "orphans", 12, args)
	if err != nil {
		return err
	}
	defer p.close()
	if p.old == "" {
		if p.old, err = p.buildRelease(); err != nil {
			return err
		}
	}
	counts, violations, err := p.orphanTrials(p.n, p.seed, fault.Plan{})
	if err != nil || len(violations) > 0 || p.old == "" {
		return p.done(counts, violations, err)
	}
	plan := fault.Plan{OldLookupd: p.old, OldPeers: 1}
	oldCounts, violations, err := p.orphanTrials(p.n, p.seed+1, plan)
	for kind, n := range oldCounts {
		counts[kind+", peer of "+lab.LatestRelease] = n
	}
	return p.done(counts, violations, err)
}

func (p *part) orphanTrials(n int, seed uint64, plan fault.Plan) (counts map[string]int, found []string, err error) {
	err = p.onCluster("orphans", seed, plan, func(t *fault.Target) error {
		counts, err = fault.OrphanTrials(p.ctx, t, n)
		return err
	})
	if errors.Is(err, fault.ErrViolation) {
		return counts, []string{err.Error()}, nil
	}
	return counts, nil, err
}

// onCluster runs trials on a new cluster, by default of three peers.
func (p *part) onCluster(name string, seed uint64, plan fault.Plan, trials func(*fault.Target) error) error {
	plan.Lookupd, plan.Dir = p.binary, filepath.Join(p.dir, name+"-"+strconv.FormatUint(seed, 10))
	plan.Peers = cmp.Or(plan.Peers, 3)
	plan.Rand, plan.Log = rand.New(rand.NewPCG(seed, 1)), func(string, ...any) {}
	t, err := fault.NewTarget(p.group, plan)
	if err != nil {
		return err
	}
	err = lab.StartCluster(p.ctx, t.Cluster)
	if err == nil {
		err = lab.WaitFormat(p.ctx, fsm.OldestFormat, t.Cluster.Peers...)
	}
	if err == nil {
		err = trials(t)
	}
	return errors.Join(err, t.Cluster.Kill(), t.Close())
}

// docker breaks three containers.
func docker(ctx context.Context, args []string) error {
	if why := fault.DockerMissing(ctx); why != "" {
		return notRun("Docker", errors.New("needs "+why))
	}
	p, err := newPart(ctx, "Docker", 1, append(args, "-binary", "the image's own"))
	if err != nil {
		return err
	}
	defer p.close()
	counts := map[string]int{}
	for range p.n {
		done, acknowledged, err := fault.DockerRound(ctx, p.root, rand.New(rand.NewPCG(p.seed, 1)))
		for _, d := range done {
			fmt.Printf("  %s: %s\n", d.Kind, d.Evidence)
			counts[d.Kind]++
		}
		counts["acknowledged"] += acknowledged
		if err != nil {
			var violations []string
			if errors.Is(err, fault.ErrViolation) {
				violations, err = []string{err.Error()}, nil
			}
			return p.done(counts, violations, err)
		}
	}
	return p.done(counts, nil, nil)
}
