package main

import (
	"bytes"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/internal/api"
)

// ofLimits are the flags that bound what clients may take.
var ofLimits = []string{"max-connections", "max-connections-per-address", "max-registrations", "min-free-disk"}

// TestLimitsHaveRanges: no limit can be set so that nothing works.
func TestLimitsHaveRanges(t *testing.T) {
	cfg, err := config.Parse(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range ofLimits {
		for _, value := range []string{"-1", "99999999999999999999", "x", "-5s", "99999999999GiB"} {
			if _, err := config.Parse([]string{"-" + name + "=" + value}, nil); err == nil || !strings.Contains(err.Error(), name) {
				t.Errorf("-%s=%s: %v", name, value, err)
			}
		}
		i := slices.IndexFunc(cfg.Settings(), func(s api.Setting) bool { return s.Name == name })
		if value := cfg.Settings()[i].Value; value != "" {
			if _, err := config.Parse([]string{"-" + name + "=" + value}, nil); err != nil {
				t.Errorf("-%s=%s, its default: %v", name, value, err)
			}
		}
	}
	if cfg, err := config.Parse([]string{"-max-registrations=10"}, nil); err != nil || cfg.MaxRegistrations != 1000 || len(cfg.Warnings) != 1 {
		t.Errorf("-max-registrations=10: %v, %d with %v", err, cfg.MaxRegistrations, cfg.Warnings)
	}
	for _, c := range []struct{ flag, want string }{
		{"-max-connections=0", "-max-connections (flag): must be from 1 to 1000000000, not 0"},
		{"-max-registrations=0", "-max-registrations (flag): must be from 1 to 1000000000, not 0"},
		{"-min-free-disk=1TB", "not a size such as"},
	} {
		var stderr bytes.Buffer
		if code := run([]string{c.flag}, nil, os.Stdout, &stderr); code != exitConfig || !strings.Contains(stderr.String(), c.want) {
			t.Errorf("%s: %d %s", c.flag, code, stderr.String())
		}
	}
}

func TestPressure(t *testing.T) {
	var logged bytes.Buffer
	p := newPressure(&config.Config{DataPath: t.TempDir(), MinFreeDisk: 1 << 60}, slog.New(slog.NewTextHandler(&logged, nil)))
	p.mostMemory = 1
	p.measureDisk()
	p.measureMemory()
	if !p.diskLow.Load() || !p.memoryHigh.Load() {
		t.Errorf("disk low: %t, memory high: %t", p.diskLow.Load(), p.memoryHigh.Load())
	}
	p.minFreeDisk, p.mostMemory = 0, 1<<60
	p.measureDisk()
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
	const mb = 1 << 20
	for _, row := range []struct {
		live uint64
		want int
	}{{0, 800}, {4 * mb, 800}, {8 * mb, 400}, {20 * mb, 160}, {32 * mb, 100}, {40 * mb, 80}, {64 * mb, 50}, {300 * mb, 50}} {
		if got := gogcFor(row.live); got != row.want {
			t.Errorf("%d MiB in use: %d, want %d", row.live/mb, got, row.want)
		}
	}
}
