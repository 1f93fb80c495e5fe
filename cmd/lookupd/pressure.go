package main

import (
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/internal/values"
	"github.com/lookupd/lookupd/store/datadir"
)

const (
	measureMemoryEvery = 100 * time.Millisecond
	measureDiskEvery   = time.Second
	tuneEvery          = time.Second

	// maxMemoryPercent of GOMEMLIMIT in live use is when new connections are refused.
	maxMemoryPercent = 90

	// garbageAtLeast is how much garbage may gather before it is collected. Go's
	// default is as much as is in use, which for most registries is so little that
	// a busy peer would spend a quarter of its time on collecting.
	garbageAtLeast = 32 << 20
	// leastGOGC is for a large registry, where as much garbage as is in use is
	// much memory, and there is enough of it to be seldom collected with half.
	leastGOGC = 50
)

// pressure measures what this peer shares with others, memory and disk, so that
// it can refuse work before the operating system refuses it.
type pressure struct {
	log         *slog.Logger
	dataPath    string
	mostMemory  uint64 // in live use; 0 means no limit
	minFreeDisk values.Bytes

	disk       atomic.Uint64 // bytes free
	memoryHigh atomic.Bool   // new connections must be refused
	diskLow    atomic.Bool   // new topics and channels must be refused
}

func newPressure(cfg *config.Config, log *slog.Logger) *pressure {
	p := &pressure{log: log, dataPath: cfg.DataPath, minFreeDisk: cfg.MinFreeDisk}
	if limit := debug.SetMemoryLimit(-1); limit != math.MaxInt64 {
		p.mostMemory = uint64(limit) / 100 * maxMemoryPercent
	}
	return p
}

// start measures once and then again and again. A disk that hangs stops the
// measuring of it alone.
func (p *pressure) start(every func(time.Duration, func())) {
	p.measureMemory()
	p.measureDisk()
	if os.Getenv("GOGC") == "" { // else the operator has told the collector
		tuneCollector()
		every(tuneEvery, tuneCollector)
	}
	if p.mostMemory > 0 {
		every(measureMemoryEvery, p.measureMemory)
	}
	every(measureDiskEvery, p.measureDisk)
}

// use is what memory is used for, in bytes.
type use struct {
	live  uint64 // kept by the last garbage collection
	inUse uint64 // that, and all that is not collected
}

// memoryUse does not count garbage: near GOMEMLIMIT the collector lets it grow to
// the limit and no further.
func memoryUse() use {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	u := use{live: samples[0].Value.Uint64()}
	u.inUse = u.live + samples[1].Value.Uint64()
	for _, s := range samples[2:] {
		u.inUse -= min(u.inUse, s.Value.Uint64())
	}
	return u
}

func (p *pressure) measureMemory() {
	used := memoryUse().inUse
	high := p.mostMemory > 0 && used > p.mostMemory
	if p.memoryHigh.Swap(high) == high {
		return
	}
	if high {
		p.log.Warn("memory limit almost reached: rejecting new connections until memory use falls", "in_use", used, "most", p.mostMemory)
	} else {
		p.log.Info("memory use is back to normal: accepting new connections", "in_use", used)
	}
}

// tuneCollector lets garbageAtLeast gather. GOMEMLIMIT goes before it.
func tuneCollector() { debug.SetGCPercent(gogcFor(memoryUse().live)) }

// gogcFor returns how much garbage may gather, in percent of what is in use.
func gogcFor(live uint64) int {
	const least = 4 << 20 // before the first collection nothing is known
	return max(leastGOGC, int(garbageAtLeast*100/max(live, least)))
}

func (p *pressure) measureDisk() {
	free, err := datadir.FreeDisk(p.dataPath)
	if err != nil {
		p.log.Debug("free disk space is not known", "path", p.dataPath, "err", err)
		return
	}
	p.disk.Store(free)
	low := free < uint64(p.minFreeDisk)
	if p.diskLow.Swap(low) == low {
		return
	}
	if low {
		p.log.Warn("low disk space: rejecting new topics and channels; free some space, or lower -min-free-disk",
			"path", p.dataPath, "free", values.Bytes(free).String(), "min-free-disk", p.minFreeDisk.String())
	} else {
		p.log.Info("enough free disk space again: accepting new topics and channels", "free", values.Bytes(free).String())
	}
}
