package report

import (
	"io"
	"math"
	"math/rand/v2"
	"testing"
)

func TestCriticalRankSum(t *testing.T) {
	// These are the critical values of the one-sided signed-rank test at 0.001.
	for n, want := range map[int]int{MinRounds - 1: -1, MinRounds: 0, 15: 8, 20: 26, 30: 86} {
		if got := criticalRankSum(n); got != want {
			t.Errorf("%d rounds: got %d, want %d", n, got, want)
		}
	}
}

// noisyRun returns 20 rounds on a machine whose speed drifts by a factor of two. Each value has its own relative noise.
func noisyRun(random *rand.Rand, metric string, ratio, noise float64) *Run {
	r := &Run{Sizes: Sizes{Rounds: 20}}
	for range r.Sizes.Rounds {
		speed := 1 + random.Float64()
		r.Add(Key{"w", Lookupd, metric}, ratio*speed*math.Exp(noise*random.NormFloat64()))
		r.Add(Key{"w", Baseline, metric}, speed*math.Exp(noise*random.NormFloat64()))
	}
	return r
}

func TestCompareSeparatesLossFromNoise(t *testing.T) {
	const runs = 1000
	for _, test := range []struct {
		name, metric string
		ratio, noise float64
		least, most  int // The number of runs that fail.
	}{
		{"equal", Rate, 1, 0.07, 0, 0},
		{"equal and very noisy", Rate, 1, 0.5, 0, 2},
		{"tolerated loss", Rate, 0.97, 0.001, 0, 0},
		{"small loss on a quiet machine", Rate, 0.92, 0.01, 990, runs},
		{"lower rate", Rate, 0.82, 0.07, 980, runs},
		{"higher rate", Rate, 1.5, 0.07, 0, 0},
		{"longer gap", Gap, 1.5, 0.07, runs, runs},
		{"shorter gap", Gap, 0.5, 0.07, 0, 0},
	} {
		random, failed := rand.New(rand.NewPCG(1, 2)), 0
		for range runs {
			r := noisyRun(random, test.metric, test.ratio, test.noise)
			if Compare(io.Discard, r, []Comparison{{Workload: "w", Metric: test.metric}}) != nil {
				failed++
			}
		}
		if failed < test.least || failed > test.most {
			t.Errorf("%s: %d of %d runs failed, want %d to %d", test.name, failed, runs, test.least, test.most)
		}
	}
}

func TestCompareIrregularRuns(t *testing.T) {
	checkout, baseline := Key{"w", Lookupd, Rate}, Key{"w", Baseline, Rate}
	for _, test := range []struct {
		name   string
		ratio  float64
		change func(*Run)
		fails  bool
	}{
		{"a stall is no loss", 1, func(r *Run) { r.Values(checkout)[3] /= 100 }, false},
		{"a stall hides no loss", 0.82, func(r *Run) { r.Values(baseline)[3] /= 100 }, true},
		{"nothing measured", 1, func(r *Run) { r.Measurements = nil }, true},
		{"no baseline", 1, func(r *Run) { r.find(baseline).Values = nil }, true},
		{"missing round", 1, func(r *Run) { r.Sizes.Rounds++ }, true},
		{"empty round", 1, func(r *Run) { r.Values(baseline)[0] = 0 }, true},
		{"failed operation", 1, func(r *Run) { r.Add(Key{"w", Lookupd, Failed}, 1) }, true},
	} {
		r := noisyRun(rand.New(rand.NewPCG(1, 2)), Rate, test.ratio, 0.03)
		test.change(r)
		if err := Compare(io.Discard, r, []Comparison{{Workload: "w", Metric: Rate}}); (err != nil) != test.fails {
			t.Errorf("%s: got %v, want failure = %v", test.name, err, test.fails)
		}
	}
}
