package main

import (
	"bytes"
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
)

func TestContainerLimitGuidesOnlyTheCollector(t *testing.T) {
	const gib = 1 << 30
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	var logged bytes.Buffer
	container := containerLimit{log: slog.New(slog.NewTextHandler(&logged, nil))}
	for i, step := range []struct {
		limit uint64
		err   error
		use   use
		want  int64
		lines int
	}{
		{err: memlimit.ErrNoLimit, want: math.MaxInt64},
		{limit: 4 * gib, want: 3 * gib, lines: 1},
		{limit: 4 * gib, want: 3 * gib, lines: 1},
		{err: os.ErrPermission, want: 3 * gib, lines: 1},
		{limit: 12 * gib, want: 9 * gib, lines: 2},
		{limit: 12 * gib, use: use{inUse: 8 * gib, fragmented: 2 * gib}, want: 11 * gib, lines: 3},
		{limit: 12 * gib, use: use{inUse: 10 * gib}, want: 11 * gib, lines: 3},
		{limit: 12 * gib, use: use{inUse: 10 * gib}, want: 11 * gib, lines: 3},
		{limit: 12 * gib, want: 9 * gib, lines: 3},
		{err: memlimit.ErrNoLimit, want: math.MaxInt64, lines: 4},
	} {
		container.read = func() (uint64, error) { return step.limit, step.err }
		container.apply(step.use, container.readAt.Add(containerReadInterval))
		if got := debug.SetMemoryLimit(-1); got != step.want || strings.Count(logged.String(), "\n") != step.lines {
			t.Errorf("step %d: the limit is %d, want %d, after this log:\n%s", i, got, step.want, &logged)
		}
		if p := newPressure(&config.Config{}, container.log); p.maxMemory != 0 || p.consumers.limit != 0 {
			t.Errorf("step %d: the limit causes refusals", i)
		}
	}
}

func TestContainerWarnsOnceThePeerMayExceedItsShare(t *testing.T) {
	const mib = 1 << 20
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	for name, tt := range map[string]struct {
		use   use
		warns bool
	}{
		"plenty of room":            {use{inUse: 200 * mib, fragmented: 100 * mib}, false},
		"just enough room":          {use{inUse: 600 * mib, fragmented: 80 * mib}, false},
		"no room for garbage":       {use{inUse: 700 * mib}, true},
		"gaps between heap objects": {use{inUse: 500 * mib, fragmented: 300 * mib}, true},
	} {
		var logged bytes.Buffer
		container := containerLimit{
			log:  slog.New(slog.NewTextHandler(&logged, nil)),
			read: func() (uint64, error) { return 1000 * mib, nil },
		}
		container.apply(tt.use, container.readAt.Add(containerReadInterval))
		if warns := strings.Contains(logged.String(), "almost reached"); warns != tt.warns {
			t.Errorf("%s: warns is %t, want %t, in this log:\n%s", name, warns, tt.warns, &logged)
		}
	}
}
