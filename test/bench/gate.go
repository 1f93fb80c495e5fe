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

// gate runs one schedule of faults against nsqlookupd and lookupd at the same time. It fails if lookupd has caused a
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
	root, err := repository(ctx)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "lookupd-gate-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	binaries, err := target.Build(ctx, root, dir, target.Binaries{Lookupd: *lookupd}, target.NSQ)
	if err != nil {
		return err
	}
	fmt.Println("seed", *seed)

	var results [2][]scenario.Observation
	var errs [2]error
	var wg sync.WaitGroup
	for i, system := range []scenario.System{scenario.NSQLookupd, scenario.Lookupd} {
		wg.Go(func() {
			results[i], errs[i] = scenario.Run(ctx, scenario.Job{
				Scenario: scenario.Gate().Name, System: system, Binaries: binaries, Dir: dir, Seed: *seed,
			})
		})
	}
	wg.Wait()
	if err = errors.Join(errs[:]...); err == nil {
		err = judgeGate(results[0], results[1])
	}
	if err != nil {
		return fmt.Errorf("%w; repeat the schedule with make gate GATE=-seed=%d", err, *seed)
	}
	return nil
}

// judgeGate prints the observations side by side, and returns an error if lookupd has a violation.
func judgeGate(nsqlookupd, lookupd []scenario.Observation) (err error) {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\tnsqlookupd\tlookupd\t")
	for i, o := range lookupd {
		verdict := ""
		if o.Violation && o.Count > 0 {
			verdict, err = "FAIL", errors.New("lookupd has failed the delivery gate")
		} else if o.Violation {
			verdict = "ok"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", o.Effect, nsqlookupd[i].Text, o.Text, verdict)
	}
	return errors.Join(err, w.Flush())
}
