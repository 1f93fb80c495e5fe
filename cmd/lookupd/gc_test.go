package main

import (
	"testing"
	"time"
)

func TestGOGCFollowsTheRateOfAllocation(t *testing.T) {
	const mib = 1 << 20
	var tuner gcTuner
	var u use
	for _, phase := range []struct {
		name            string
		lasts           time.Duration
		live, perSecond uint64
		want            int
	}{
		{"before the first collection", time.Second, 0, 0, 50},
		{"ordinary load", time.Minute, 8 * mib, mib, 50},
		{"steady lookups in a small heap", time.Minute, 4 * mib, 4 * mib, 50},
		{"start of a burst", gcTuneInterval, 16 * mib, 20 * mib, 250},
		{"burst", time.Second, 8 * mib, 200 * mib, 800},
		{"after the burst", 15 * time.Second, 8 * mib, mib, 50},
		{"burst in a large heap", time.Minute, 200 * mib, 200 * mib, 100},
		{"ordinary load in a large heap", 15 * time.Second, 200 * mib, 10 * mib, minGOGC},
	} {
		var got int
		for range phase.lasts / gcTuneInterval {
			u.live = phase.live
			u.allocated += uint64(float64(phase.perSecond) * gcTuneInterval.Seconds())
			got = tuner.gogc(u)
		}
		if got != phase.want {
			t.Errorf("%s: got %d, want %d", phase.name, got, phase.want)
		}
	}
}
