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
	return p.runTest("test", "./model", "TestSimulation", simulationFailure)
}

// watchFailure matches the line in which the property test of the watch names a list that is wrong.
var watchFailure = regexp.MustCompile(`the watch of .*`)

// compareWatches runs the property test of the watch with the bug.
func (p *hunter) compareWatches(uint64) ([]string, error) {
	return p.runTest(".", "./httpapi", "TestWatchedListsEqualFreshLookups", watchFailure)
}

// runTest runs a Go test with the bug, and returns the lines of its output that match failure.
func (p *hunter) runTest(module, pkg, test string, failure *regexp.Regexp) ([]string, error) {
	err := overlay.Go(p.ctx, p.root, module, p.bug.plant("true"),
		"test", "-count=1", "-vet=off", "-run=^"+test+"$", pkg)
	if err == nil {
		return nil, nil
	}
	if found := failure.FindAllString(err.Error(), -1); len(found) > 0 {
		return found, nil
	}
	return nil, err
}
