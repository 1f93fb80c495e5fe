package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"text/tabwriter"

	"github.com/lookupd/lookupd/test/bench/scenario"
	"github.com/lookupd/lookupd/test/bench/target"
)

// gate runs each of its scenarios against nsqlookupd and lookupd at the same time. It fails if lookupd has caused a
// violation. nsqlookupd's figures are only printed.
func gate(ctx context.Context, args []string) error {
	fs := flag.NewFlagSet("bench gate", flag.ContinueOnError)
	seed := fs.Uint64("seed", uint64(rand.Uint32()), "`number` that selects the schedule; the default is random")
	lookupd := fs.String("lookupd", "", "`path` of a lookupd to test instead of the one in this repository")
	if err := fs.Parse(args); err != nil {
		return err
	}
	if fs.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", fs.Arg(0))
	}
	if err := scenario.Missing(); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "lookupd-gate-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	binaries, err := target.Build(ctx, dir, target.Binaries{Lookupd: *lookupd}, "", target.NSQ)
	if err != nil {
		return err
	}
	fmt.Println("seed", *seed)

	for _, s := range scenario.Gate() {
		job := scenario.Job{Scenario: s.Name, Binaries: binaries, Dir: dir, Seed: *seed}
		err = errors.Join(err, runGateJob(ctx, job))
	}
	if err != nil {
		return fmt.Errorf("%w; repeat the schedule with make gate GATE=-seed=%d", err, *seed)
	}
	return nil
}

func runGateJob(ctx context.Context, job scenario.Job) error {
	var results [2][]scenario.Observation
	var errs [2]error
	var wg sync.WaitGroup
	for i, system := range []scenario.System{scenario.NSQLookupd, scenario.Lookupd} {
		own := job
		own.System = system
		wg.Go(func() { results[i], errs[i] = scenario.Run(ctx, own) })
	}
	wg.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		return err
	}
	return judgeGate(job.Scenario, results[0], results[1])
}

// judgeGate prints the observations side by side, and returns an error if lookupd has a violation.
func judgeGate(name string, nsqlookupd, lookupd []scenario.Observation) (err error) {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "\n%s\tnsqlookupd\tlookupd\t\n", name)
	for i, o := range lookupd {
		verdict := ""
		if o.Violation && o.Count > 0 {
			verdict, err = "FAIL", fmt.Errorf("%s: lookupd has failed the delivery gate", name)
		} else if o.Violation {
			verdict = "ok"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", o.Effect, nsqlookupd[i].Text, o.Text, verdict)
	}
	return errors.Join(err, w.Flush())
}
