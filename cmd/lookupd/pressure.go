package main

import (
	"errors"
	"log/slog"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/internal/values"
	"github.com/lookupd/lookupd/store/datadir"
)

const (
	memoryCheckInterval = 100 * time.Millisecond
	diskCheckInterval   = time.Second
	// memoryRecheckInterval is how often garbage is collected while memory is high. Only a collection shows that memory
	// has become free, and a peer that refuses work would otherwise run one only every two minutes.
	memoryRecheckInterval = 5 * time.Second

	// maxMemoryPercent is the share of GOMEMLIMIT above which new connections and registrations are refused.
	maxMemoryPercent = 90
)

// pressure monitors memory and disk space, so that the peer can refuse work before it runs out of
// either.
type pressure struct {
	log         *slog.Logger
	dataPath    string
	maxMemory   uint64 // Zero means no limit.
	minFreeDisk config.DiskThreshold
	consumers   consumerMemory

	disk       atomic.Uint64 // The free disk space in bytes.
	freeMemory atomic.Int64  // The bytes that are left below maxMemory.
	memoryHigh atomic.Bool   // New connections must be refused.
	diskLow    atomic.Bool   // Less than minFreeDisk is free.

	diskProblem atomic.Pointer[string] // Why the next snapshot would fail although bytes are free, or nil.
}

// hasExplicitMemoryLimit reports whether the operator has chosen a limit, or "off". Only such a limit causes refusals.
func hasExplicitMemoryLimit() bool { return os.Getenv("GOMEMLIMIT") != "" }

func newPressure(cfg *config.Config, log *slog.Logger) *pressure {
	p := &pressure{log: log, dataPath: cfg.DataPath, minFreeDisk: cfg.MinFreeDisk}
	if limit := debug.SetMemoryLimit(-1); hasExplicitMemoryLimit() && limit != math.MaxInt64 {
		p.maxMemory = uint64(limit) / 100 * maxMemoryPercent
		p.consumers.limit = consumerLimit(uint64(limit))
	}
	return p
}

// start takes the first measurements and monitors memory. The daemon schedules further disk
// measurements once the state is open.
func (p *pressure) start(every scheduler) {
	p.measureMemory()
	p.measureDisk(0)
	if p.maxMemory > 0 {
		every(memoryCheckInterval, p.measureMemory)
		every(memoryRecheckInterval, func() {
			if p.memoryHigh.Load() || p.consumers.isFull() {
				runtime.GC()
			}
		})
	}
}

// use is the memory usage of the process, in bytes.
type use struct {
	live        uint64 // The heap that survived the last garbage collection.
	inUse       uint64 // The live heap plus stacks and runtime metadata.
	fragmented  uint64 // The gaps between heap objects, which cannot be returned to the system.
	collections uint64 // The number of garbage collections so far.
	allocated   uint64 // The sum of all allocations so far.
}

// memoryUse excludes garbage, because the collector lets that grow up to GOMEMLIMIT anyway.
func memoryUse() use {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/gc/cycles/total:gc-cycles"},
		{Name: "/gc/heap/allocs:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	u := use{
		live: samples[0].Value.Uint64(), collections: samples[1].Value.Uint64(), allocated: samples[2].Value.Uint64(),
		fragmented: samples[5].Value.Uint64(),
	}
	u.inUse = u.live + samples[3].Value.Uint64()
	for _, s := range samples[4:] {
		u.inUse -= min(u.inUse, s.Value.Uint64())
	}
	return u
}

func (p *pressure) measureMemory() {
	measured := memoryUse()
	p.consumers.update(measured, time.Now())
	used, free := measured.inUse, int64(math.MaxInt64)
	if p.maxMemory > 0 {
		free = int64(p.maxMemory) - int64(used)
	}
	p.freeMemory.Store(free)
	high := free < 0
	if p.memoryHigh.Swap(high) == high {
		return
	}
	if high {
		p.log.Warn("memory limit almost reached: rejecting new connections and registrations until memory use falls",
			"in_use", used, "most", p.maxMemory)
	} else {
		p.log.Info("memory use is back to normal: accepting new connections", "in_use", used)
	}
}

// isDiskLow reports whether new topics and channels must be refused.
func (p *pressure) isDiskLow() bool { return p.diskLow.Load() || p.diskProblem.Load() != nil }

func (p *pressure) measureDisk(stateSize int64) {
	free, err := datadir.FreeDisk(p.dataPath)
	if err != nil {
		p.log.Debug("free disk space is not known", "path", p.dataPath, "err", err)
		return
	}
	p.disk.Store(free)
	threshold := p.minFreeDisk.For(stateSize)
	low := free < uint64(threshold)
	if p.diskLow.Swap(low) == low {
		return
	}
	if low {
		p.log.Warn("low disk space: rejecting new topics and channels; free some space before any restart",
			"path", p.dataPath, "free", values.Bytes(free).String(), "min-free-disk", threshold.String())
	} else {
		p.log.Info("enough free disk space again: accepting new topics and channels", "free", values.Bytes(free).String())
	}
}

// checkSnapshot looks for reasons, other than free bytes, for which the next snapshot would fail. preflight is the
// result of the latest rehearsal, which includes a test write.
func (p *pressure) checkSnapshot(dir *datadir.Dir, stateSize int64, preflight error) {
	if p.minFreeDisk.For(stateSize) == 0 { // The operator has turned the disk check off.
		return
	}
	failing := p.diskProblem.Load() != nil
	err := dir.CheckSnapshot(stateSize)
	if errors.Is(preflight, datadir.ErrWriteFailed) && !datadir.IsDiskFull(preflight) {
		err = preflight
	}
	switch {
	case err != nil:
		p.diskProblem.Store(new(datadir.Unpin(err.Error(), p.dataPath)))
		if !failing {
			p.log.Warn("the next snapshot would fail: rejecting new topics and channels until you correct that",
				"err", err)
		}
	case failing:
		p.diskProblem.Store(nil)
		p.log.Info("snapshots can be written again")
	}
}
