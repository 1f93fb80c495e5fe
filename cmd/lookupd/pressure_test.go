package main

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
)

func TestPressure(t *testing.T) {
	var logged bytes.Buffer
	p := newPressure(&config.Config{DataPath: t.TempDir(), MinFreeDisk: config.DiskThreshold{Size: 1 << 60}},
		slog.New(slog.NewTextHandler(&logged, nil)))
	p.maxMemory = 1
	p.measureDisk(0)
	p.measureMemory()
	if !p.diskLow.Load() || !p.memoryHigh.Load() {
		t.Errorf("disk low: %t, memory high: %t", p.diskLow.Load(), p.memoryHigh.Load())
	}
	p.minFreeDisk.Size, p.maxMemory = 0, 1<<60
	p.measureDisk(0)
	p.measureMemory()
	if p.diskLow.Load() || p.memoryHigh.Load() {
		t.Errorf("later disk low: %t, memory high: %t", p.diskLow.Load(), p.memoryHigh.Load())
	}
	if n := strings.Count(logged.String(), "\n"); n != 4 {
		t.Errorf("%d lines: %s", n, logged.String())
	}
	if used := memoryUse().inUse; used < 100<<10 || used > 1<<30 {
		t.Errorf("%d bytes in use", used)
	}
}

func TestGOGCFor(t *testing.T) {
	t.Parallel()
	const mb = 1 << 20
	for _, row := range []struct {
		live uint64
		want int
	}{
		{0, 800},
		{4 * mb, 800},
		{8 * mb, 400},
		{20 * mb, 160},
		{32 * mb, 100},
		{40 * mb, 80},
		{64 * mb, 50},
		{300 * mb, 50},
	} {
		if got := gogcFor(row.live); got != row.want {
			t.Errorf("%d MiB in use: %d, want %d", row.live/mb, got, row.want)
		}
	}
}

func TestDefaultDiskThresholdGrowsWithTheState(t *testing.T) {
	cfg := loopbackOptions(t, t.TempDir())
	if threshold := cfg.MinFreeDisk.For(1 << 20); threshold > 64<<20 {
		t.Errorf("a tiny registry needs %v", threshold)
	}
	p := newPressure(cfg, slog.New(slog.DiscardHandler))
	if p.measureDisk(1 << 60); !p.diskLow.Load() {
		t.Error("the disk is not low although a snapshot does not fit")
	}
}
