package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/proof/check"
	"github.com/lookupd/lookupd/test/proof/fault"
	"github.com/lookupd/lookupd/test/proof/witness"
)

// parallelReverts is the number of trials that run at once. They spend most of their time waiting for elections.
const parallelReverts = 3

// reverts returns disks to snapshots, copies them and moves them. Each trial has its own cluster and the next seed.
func reverts(ctx context.Context, args []string) error {
	p, err := newPart(ctx, "reverts", 22, args, witness.Edits...)
	if err != nil {
		return err
	}
	defer p.close()
	if p.lookupctl == "" {
		if p.lookupctl, err = lab.Build(ctx, p.dir, lab.Command("lookupctl")); err != nil {
			return err
		}
	}
	if p.old == "" {
		if p.old, err = p.buildRelease(); err != nil {
			return err
		}
	}
	var mu sync.Mutex
	var violations []string
	counts := map[string]int{}
	forEach(p.n, parallelReverts, func(i int) {
		plan := fault.PlanRevert(p.seed + uint64(i))
		plan.Old = plan.Old && p.old != ""
		mu.Lock()
		over := ctx.Err() != nil || p.first && len(violations) > 0
		mu.Unlock()
		if over || !strings.Contains(plan.Scenario, p.only) {
			return
		}
		name := fmt.Sprintf("seed %d (%s; %d voters; old peers: %t)", plan.Seed, plan.Scenario, plan.Voters, plan.Old)
		trial, found, trialErr := p.revertTrial(plan)
		fmt.Printf("%s: parted: %t, %d exits, %s\n", name, trial.Parted(), len(trial.Exits), verdict(found, trialErr))
		mu.Lock()
		defer mu.Unlock()
		for _, v := range found {
			violations = append(violations, name+": "+v)
		}
		if trialErr != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", name, trialErr))
		}
		counts["trials"]++
		counts["acknowledged"] += len(trial.Writes)
		counts["reads"] += len(trial.Reads)
		counts["exits"] += len(trial.Exits)
		if trial.Parted() {
			counts["parted"]++
		}
	})
	return p.done(counts, violations, errors.Join(err, ctx.Err()))
}

// revertTrial runs and judges a trial. It keeps the directory only if that has failed.
func (p *part) revertTrial(plan fault.RevertPlan) (trial *check.RevertTrial, violations []string, err error) {
	dir := filepath.Join(p.dir, fmt.Sprint("reverts-", plan.Seed))
	var steps bytes.Buffer
	trial, err = plan.Run(p.ctx, p.group, fault.Plan{
		Lookupd: p.binary, OldLookupd: p.old, Lookupctl: p.lookupctl, Dir: dir,
		Log: log.New(&steps, "", log.Ltime|log.Lmicroseconds).Printf,
	})
	violations = trial.Violations()
	if errors.Is(err, fault.ErrViolation) {
		violations, err = append(violations, err.Error()), nil
	}
	if err == nil && len(violations) == 0 {
		return trial, nil, os.RemoveAll(dir)
	}
	return trial, violations, errors.Join(err, os.WriteFile(filepath.Join(dir, "trial.log"), steps.Bytes(), 0o600))
}
