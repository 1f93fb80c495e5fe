package main

import (
	"bytes"
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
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
		{"start of a burst", gcTuneInterval, 8 * mib, 20 * mib, 500},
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

func TestContainerLimitGuidesOnlyTheCollector(t *testing.T) {
	const gib = 1 << 30
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	var logged bytes.Buffer
	container := containerLimit{log: slog.New(slog.NewTextHandler(&logged, nil))}
	for i, step := range []struct {
		limit uint64
		err   error
		want  int64
		lines int
	}{
		{0, memlimit.ErrNoLimit, math.MaxInt64, 0},
		{4 * gib, nil, 3 * gib, 1},
		{4 * gib, nil, 3 * gib, 1},
		{0, os.ErrPermission, 3 * gib, 1},
		{8 * gib, nil, 6 * gib, 2},
		{0, memlimit.ErrNoLimit, math.MaxInt64, 3},
	} {
		container.read = func() (uint64, error) { return step.limit, step.err }
		container.apply()
		if got := debug.SetMemoryLimit(-1); got != step.want || strings.Count(logged.String(), "\n") != step.lines {
			t.Errorf("step %d: the limit is %d, want %d, after this log:\n%s", i, got, step.want, &logged)
		}
		if p := newPressure(&config.Config{}, container.log); p.maxMemory != 0 || p.consumers.limit != 0 {
			t.Errorf("step %d: the limit causes refusals", i)
		}
	}
}
