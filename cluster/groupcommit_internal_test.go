package cluster

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
)

func TestGroupCommit(t *testing.T) {
	const ms = time.Millisecond
	type times = []time.Duration
	for name, c := range map[string]struct {
		commit          time.Duration
		arrive, proceed times
	}{
		"sequential batches never wait":        {4 * ms, times{0, 5, 10}, times{0, 5, 10}},
		"concurrent batches return as one":     {4 * ms, times{0, 0, 0, 5, 6, 7}, times{0, 0, 0, 7, 7, 7}},
		"a missing batch is awaited once":      {4 * ms, times{0, 0, 5, 13}, times{0, 0, 8, 13}},
		"the forecast expires":                 {4 * ms, times{0, 0, 9}, times{0, 0, 9}},
		"a slow commit adds at most maxLinger": {500 * ms, times{0, 0, 501}, times{0, 0, 510}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var g groupCommit
			var wg sync.WaitGroup
			start, got := time.Now(), make(times, len(c.arrive))
			for i, at := range c.arrive {
				wg.Go(func() {
					time.Sleep(at * ms)
					defer g.join()()
					got[i] = time.Since(start) / ms
					time.Sleep(c.commit)
				})
			}
			if wg.Wait(); !slices.Equal(got, c.proceed) {
				t.Errorf("%s: they proceed after %d ms, want %d", name, got, c.proceed)
			}
		})
	}
}

// Three proposals arrive a millisecond apart.
func TestBatchWaitsOnlyForExpectedProposals(t *testing.T) {
	for expected, want := range []time.Duration{0, 0, time.Millisecond, 2 * time.Millisecond, maxLinger} {
		synctest.Test(t, func(t *testing.T) {
			p, start := &proposer{leader: newLeaderWatch(), queue: make(chan *proposal, 3)}, time.Now()
			p.leader.set("a-00000001")
			p.forecast = newForecast(expected, start.Add(-time.Second))
			for i := range time.Duration(3) {
				time.AfterFunc(i*time.Millisecond, func() {
					p.queue <- &proposal{commands: []registry.Command{registry.Noop{}}}
				})
			}
			if n := len(p.collect(t.Context())); n != min(max(expected, 1), 3) || time.Since(start) != want {
				t.Errorf("expecting %d: got %d proposals after %v, want %v", expected, n, time.Since(start), want)
			}
		})
	}
}
