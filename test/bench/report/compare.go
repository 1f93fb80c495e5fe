package report

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
)

const (
	// significance is the highest probability that noise alone fails one comparison.
	significance = 0.001
	// MinRounds is the smallest number of rounds that can reach that significance.
	MinRounds = 10
	// maxLoss is the share of the baseline's performance that may be lost. It covers differences between equal builds
	// that last for several rounds, such as the placement of their files and memory.
	maxLoss = 0.05
)

// Comparison names a measurement that both Lookupd and Baseline have for every round.
type Comparison struct {
	Workload string
	Role     string // Leader, Follower, or empty for all peers.
	Metric   string
}

// performance returns lookupd's performance relative to the baseline's, with its confidence interval. Less than 1 is
// worse, whatever the metric.
func (c Comparison) performance(r *Run) (Spread, error) {
	checkout, baseline := Key{c.Workload, Lookupd + c.Role, c.Metric}, Key{c.Workload, Baseline + c.Role, c.Metric}
	of, over := r.Values(checkout), r.Values(baseline)
	want := max(r.Sizes.Rounds, MinRounds)
	switch {
	case len(of) != want || len(over) != want:
		return Spread{}, fmt.Errorf("%d and %d of %d rounds were measured", len(of), len(over), want)
	case r.failed(checkout) || r.failed(baseline):
		return Spread{}, errors.New("some operations failed")
	case slices.Min(of) <= 0 || slices.Min(over) <= 0:
		return Spread{}, errors.New("a round has measured nothing")
	case c.Metric == Rate:
		return pairedRatio(of, over), nil
	}
	return pairedRatio(over, of), nil
}

// pairedRatio returns the Hodges-Lehmann estimate of of[i]/over[i], and the confidence interval of Wilcoxon's
// signed-rank test. Pairs cancel the machine's drift, and ranks limit the weight of a round with a stall. There must be
// at least MinRounds pairs.
func pairedRatio(of, over []float64) Spread {
	var means []float64 // The geometric means of every two ratios.
	for i := range of {
		for j := range i + 1 {
			means = append(means, math.Sqrt(of[i]/over[i]*of[j]/over[j]))
		}
	}
	slices.Sort(means)
	k := criticalRankSum(len(of))
	return Spread{Median: spreadOf(means).Median, Low: means[k], High: means[len(means)-1-k]}
}

// criticalRankSum returns the largest k for which a random subset of the ranks 1 to n has a sum of at most k with a
// probability of at most significance. It returns -1 if there is none.
func criticalRankSum(n int) int {
	probability := make([]float64, n*(n+1)/2+1) // The index is the sum.
	probability[0] = 1
	for rank := 1; rank <= n; rank++ {
		for sum := len(probability) - 1; sum >= 0; sum-- {
			probability[sum] /= 2
			if sum >= rank {
				probability[sum] += probability[sum-rank] / 2
			}
		}
	}
	k := -1
	for tail := probability[0]; tail <= significance; tail += probability[k+1] {
		k++
	}
	return k
}

// Compare writes a table of the comparisons. It returns an error for each one that is incomplete, or whose whole
// confidence interval shows more than maxLoss.
func Compare(out io.Writer, r *Run, comparisons []Comparison) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "workload\twhat\tlookupd\tbaseline\tperformance\tconfidence interval\tverdict")
	var errs []error
	for _, c := range comparisons {
		p, err := c.performance(r)
		if err == nil && p.High < 1-maxLoss {
			err = fmt.Errorf("the performance is %.2f of the baseline's", p.Median)
		}
		name, verdict := c.Workload+c.Role, "ok"
		if err != nil {
			verdict, errs = "FAIL", append(errs, fmt.Errorf("%s: %w", name, err))
		}
		median := func(system string) string {
			return figure(r.Spread(Key{c.Workload, system + c.Role, c.Metric}).Median)
		}
		fmt.Fprintln(w, strings.Join([]string{
			name, metricName(c.Metric), median(Lookupd), median(Baseline), figure(p.Median), p.ends(), verdict,
		}, "\t"))
	}
	return errors.Join(append(errs, w.Flush())...)
}
