package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/internal/testutil"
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

func TestLowMemoryRefusesNamesUntilNSQDRegistersAgain(t *testing.T) {
	t.Parallel()
	d, err := startDaemon(t, loopbackOptions(t, t.TempDir()+"/data", "-wait-for-commit=never"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	}()
	conn := nsqd(t, d, "n", "n")
	d.pressure.maxMemory = 1
	d.pressure.measureMemory()
	if response, err := conn.Call("REGISTER orders\n"); err != nil || !strings.HasPrefix(response, "E_LIMIT") {
		t.Errorf("REGISTER without memory: %q, %v", response, err)
	}
	if response, err := conn.Call("PING\n"); err != nil || response != "OK" {
		t.Errorf("PING without memory: %q, %v", response, err)
	}
	d.pressure.maxMemory = 0
	d.pressure.measureMemory()
	if response, err := conn.Call("PING\n"); !errors.Is(err, io.EOF) {
		t.Errorf("PING with memory: %q, %v; want the connection closed", response, err)
	}
}

func TestPeerRejectsNewNamesWhileItsNextSnapshotWouldFail(t *testing.T) {
	t.Parallel()
	d, err := startDaemon(t, loopbackOptions(t, t.TempDir()+"/data"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	}()
	// A new cluster takes a snapshot once its format has risen, which must not fail.
	testutil.Eventually(t, func() error {
		if done, _ := filepath.Glob(d.dir.Path("raft", "snapshots", "*", "checksum")); len(done) == 0 {
			return errors.New("the first snapshot is not complete")
		}
		return nil
	})
	awaitProblem := func(want bool) {
		testutil.Eventually(t, func() error {
			body, _ := get(t, "http://"+d.http.Addr().String()+"/v1/status")
			if strings.Contains(body, `"disk_problem":`) != want || d.node.DiskLow() != want {
				return fmt.Errorf("rejects names: %t, status: %s", d.node.DiskLow(), body)
			}
			return nil
		})
	}
	snapshots, away := d.dir.Path("raft", "snapshots"), d.dir.Path("away")
	// The peer would replace a directory that is merely missing.
	if err := errors.Join(os.Rename(snapshots, away), os.WriteFile(snapshots, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	awaitProblem(true)
	if err := errors.Join(os.Remove(snapshots), os.Rename(away, snapshots)); err != nil {
		t.Fatal(err)
	}
	awaitProblem(false)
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
