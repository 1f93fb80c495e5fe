package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
	"github.com/lookupd/lookupd/test/bench/workload"
)

// compare measures lookupd beside a baseline, and fails on a loss beyond the noise of the run.
func compare(ctx context.Context, args []string) error {
	var o options
	fs := flag.NewFlagSet("bench compare", flag.ContinueOnError)
	fs.StringVar(&o.lookupd, "lookupd", "", "`path` of a lookupd to measure instead of the one in this repository")
	fs.StringVar(&o.baseline, "baseline", "", "`path` of the lookupd to compare with")
	fs.StringVar(&o.baselineCommit, "baseline-commit", "", "`commit` from which to build the baseline")
	fs.IntVar(&o.rounds, "rounds", 20, "`number` of samples of each build in each workload")
	fs.DurationVar(&o.each, "each", 400*time.Millisecond, "`duration` of a sample")
	fs.DurationVar(&o.warm, "warm", 100*time.Millisecond, "`duration` of load before each sample")
	fs.StringVar(&o.json, "json", "", "`file` for all figures")
	if err := fs.Parse(args); err != nil {
		return err
	}
	switch {
	case fs.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", fs.Arg(0))
	case (o.baseline == "") == (o.baselineCommit == ""):
		return errors.New("set either -baseline or -baseline-commit")
	case o.rounds < report.MinRounds || o.each <= 0 || o.warm < 0:
		return fmt.Errorf("-rounds must be at least %d, -each above 0, and -warm at least 0", report.MinRounds)
	}
	dir, err := os.MkdirTemp("", "lookupd-compare-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	given := target.Binaries{Lookupd: o.lookupd, Baseline: o.baseline}
	binaries, err := target.Build(ctx, dir, given, o.baselineCommit, 0)
	if err != nil {
		return err
	}
	r := &report.Run{Machine: report.ThisMachine(), Versions: versions(ctx, binaries, o), Sizes: sizes(o)}
	b := &workload.Bench{
		Window: load.Window{Warm: o.warm, For: o.each}, Dir: dir, Binaries: binaries, Run: r, Log: os.Stderr,
	}
	err = b.Compare(ctx)
	if o.json != "" {
		err = errors.Join(err, r.Write(o.json))
	}
	return errors.Join(err, report.Compare(os.Stdout, r, workload.Comparisons(r.Sizes)))
}
