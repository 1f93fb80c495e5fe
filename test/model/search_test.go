package model_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
)

// toleratedRules are the rules that the kept seeds once broke. The oracle is known to lack rare histories for them.
// One failure of any other rule fails a search.
var toleratedRules = []rule{
	ruleChannels, ruleComplete, ruleConverged, ruleDeclined, ruleDelivered, ruleIntent, ruleListing, ruleRegistered,
	ruleRepaired, ruleReported, ruleResponse, ruleRevived, ruleSettled, ruleSpread, ruleUnpaused,
}

// A search tolerates one failing seed in seedsPerFailure. That is several times the rate at which fresh seeds fail.
const seedsPerFailure = 10_000

// tolerance decides which failing seeds fail a run. The zero value tolerates none, as is right for fixed seeds.
type tolerance struct{ limit, used uint64 }

// searchTolerance returns the tolerance of a search with a number of fresh seeds.
func searchTolerance(seeds uint64) tolerance { return tolerance{limit: seeds / seedsPerFailure} }

// admit counts the failure of a history, which may be nil. It returns an error if the run must fail because of it.
func (t *tolerance) admit(f *failure) error {
	switch {
	case f == nil:
		return nil
	case t.limit == 0:
		return errors.New("every seed of this run must pass")
	case !slices.Contains(toleratedRules, f.rule):
		return errors.New("a search tolerates only the rules that a kept seed has broken")
	case t.used == t.limit:
		return fmt.Errorf("more than %d seeds have failed", t.limit)
	}
	t.used++
	return nil
}

func TestSearchToleratesOnlyAFewFailuresOfKnownRules(t *testing.T) {
	for name, c := range map[string]struct {
		tolerance tolerance
		broken    rule
		want      int // want is how many failures in a row are tolerated.
	}{
		"a known rule":                   {searchTolerance(100_000), ruleSpread, 10},
		"a known rule in a short search": {searchTolerance(9_999), ruleSpread, 0},
		"a known rule with fixed seeds":  {tolerance{}, ruleSpread, 0},
		"another rule":                   {searchTolerance(100_000), ruleDeletes, 0},
		"no rule":                        {searchTolerance(100_000), "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			for i := range c.want + 2 {
				if err := c.tolerance.admit(nil); err != nil {
					t.Fatalf("a history without a failure fails the run: %v", err)
				}
				err := c.tolerance.admit(&failure{rule: c.broken})
				if isTolerated := err == nil; isTolerated != (i < c.want) {
					t.Fatalf("failure %d gives the error %v, want %d failures to be tolerated", i+1, err, c.want)
				}
			}
		})
	}
}

func TestToleratedRulesAreThoseOfTheKeptSeeds(t *testing.T) {
	var want []rule
	for _, kept := range keptSeeds {
		want = append(want, kept.rule)
	}
	slices.Sort(want)
	want = slices.Compact(want)
	if !slices.Equal(toleratedRules, want) {
		t.Errorf("toleratedRules is %v, but the kept seeds have broken %v", toleratedRules, want)
	}
}
