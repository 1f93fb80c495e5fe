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

// defaultGateSeed is fixed, so that a rare fault does not fail an unrelated change. Its schedule runs lookupd with
// -repair-channels, under which the gate accepts the fewest losses.
const defaultGateSeed = 1

// maxGateFleets is how many fleets run at a time. They mostly wait, but the verdicts allow only for short stalls.
const maxGateFleets = 2

// gate runs each of its scenarios, and fails if lookupd has caused a violation. With -nsqlookupd, the scenarios run
// against nsqlookupd too, whose figures are only printed.
func gate(ctx context.Context, args []string) error {
	fs := flag.NewFlagSet("bench gate", flag.ContinueOnError)
	seed := fs.Uint64("seed", defaultGateSeed, "`number` that selects the schedule; 0 draws a fresh one")
	withNSQLookupd := fs.Bool("nsqlookupd", false, "run the scenarios against nsqlookupd too, and print its figures")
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
	if *seed == 0 {
		*seed = 1 + uint64(rand.Uint32())
	}
	fmt.Println("seed", *seed)

	systems := []scenario.System{scenario.Lookupd}
	if *withNSQLookupd {
		systems = []scenario.System{scenario.NSQLookupd, scenario.Lookupd}
	}
	err = runGate(ctx, scenario.Job{Binaries: binaries, Dir: dir, Seed: *seed}, systems)
	if err != nil {
		return fmt.Errorf("%w; repeat the schedule with make gate GATE=-seed=%d", err, *seed)
	}
	return nil
}

// runGate runs each scenario against each system, and judges them when all have ended. The last system is lookupd.
func runGate(ctx context.Context, job scenario.Job, systems []scenario.System) error {
	scenarios := scenario.Gate()
	results := make([][][]scenario.Observation, len(scenarios)) // by scenario and system
	errs := make([][]error, len(scenarios))
	semaphore := make(chan struct{}, maxGateFleets)
	var wg sync.WaitGroup
	for i, s := range scenarios {
		results[i], errs[i] = make([][]scenario.Observation, len(systems)), make([]error, len(systems))
		for j, system := range systems {
			own := job
			own.Scenario, own.System = s.Name, system
			semaphore <- struct{}{}
			wg.Go(func() {
				defer func() { <-semaphore }()
				results[i][j], errs[i][j] = scenario.Run(ctx, own)
			})
		}
	}
	wg.Wait()

	var failures []error
	for i, s := range scenarios {
		err := errors.Join(errs[i]...)
		if err == nil {
			err = judgeGate(s.Name, systems, results[i])
		}
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}

// judgeGate prints the observations side by side, and returns an error if the last system has a violation.
func judgeGate(name string, systems []scenario.System, results [][]scenario.Observation) (err error) {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "\n%s\t", name)
	for _, system := range systems {
		fmt.Fprintf(w, "%s\t", system)
	}
	fmt.Fprintln(w)
	for i, o := range results[len(results)-1] {
		verdict := ""
		if o.Violation && o.Count > 0 {
			verdict, err = "FAIL", fmt.Errorf("%s: lookupd has failed the delivery gate", name)
		} else if o.Violation {
			verdict = "ok"
		}
		fmt.Fprintf(w, "%s\t", o.Effect)
		for _, observations := range results {
			fmt.Fprintf(w, "%s\t", observations[i].Text)
		}
		fmt.Fprintln(w, verdict)
	}
	return errors.Join(err, w.Flush())
}
