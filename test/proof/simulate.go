package main

import (
	"regexp"

	"github.com/lookupd/lookupd/test/overlay"
)

// simulationFailure matches the line in which test/model names a seed and the rule that it has broken.
var simulationFailure = regexp.MustCompile(`seed \d+: .*`)

// simulate runs the simulation in test/model with the bug. It uses the same seeds as make test, and stops at the first
// one that fails.
func (p *hunter) simulate(uint64) ([]string, error) {
	err := overlay.Go(p.ctx, p.root, "test", p.bug.plant("true"),
		"test", "-count=1", "-vet=off", "-run=^TestSimulation$", "./model")
	if err == nil {
		return nil, nil
	}
	if found := simulationFailure.FindAllString(err.Error(), -1); len(found) > 0 {
		return found, nil
	}
	return nil, err
}
