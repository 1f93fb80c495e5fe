package main

import (
	"log/slog"
	"os"
	"runtime/debug"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

const (
	gcTuneInterval = 250 * time.Millisecond
	// The heap may grow between two collections by what the peer currently allocates in gcWindow. With Go's default and
	// a small registry, a busy peer spends a quarter of its time in the collector.
	gcWindow = 2 * time.Second
	// Below smallHeap, the window shrinks with the live heap, because each collection costs that much less.
	smallHeap = 16 << 20
	// maxGCHeadroom limits that growth, unless the live heap is larger.
	maxGCHeadroom = 64 << 20
	// A peer that allocates little gets half of its live heap, up to quietGCHeadroom, and at least minGOGC percent.
	quietGCHeadroom = 24 << 20
	minGOGC         = 25
	// minHeap is the size to which the runtime applies GOGC while the live heap is smaller.
	minHeap = 4 << 20
)

// tuneGC sets GOGC and the memory limit of the process, now and once per gcTuneInterval. Explicit settings take
// precedence.
func tuneGC(log *slog.Logger, every scheduler) {
	var tuner gcTuner
	container := containerLimit{log: log, read: memlimit.FromCgroup}
	tune := func() {
		measured := memoryUse()
		if os.Getenv("GOGC") == "" {
			tuner.tune(measured)
		}
		if !hasExplicitMemoryLimit() {
			container.apply(measured, time.Now())
		}
	}
	tune()
	every(gcTuneInterval, tune)
}

// gcTuner adjusts GOGC to the rate of allocation. A memory limit still applies.
type gcTuner struct {
	allocated uint64 // allocated is use.allocated at the last call.
	recent    uint64 // recent is the bytes allocated per gcWindow. It rises at once, and decays gradually.
	applied   int
}

// tune must be called once per gcTuneInterval.
func (t *gcTuner) tune(u use) {
	if gogc := t.gogc(u); gogc != t.applied { // Each change briefly stops the world.
		t.applied = gogc
		debug.SetGCPercent(gogc)
	}
}

// gogc returns the value for the time until the next call.
func (t *gcTuner) gogc(u use) int {
	const intervals = uint64(gcWindow / gcTuneInterval)
	t.recent = max(t.recent-t.recent/intervals, (u.allocated-t.allocated)*intervals)
	t.allocated = u.allocated
	live := max(u.live, minHeap)
	garbage := t.recent * min(live, smallHeap) / smallHeap
	quiet, busy := min(live/2, quietGCHeadroom), min(garbage, max(live, maxGCHeadroom))
	return max(minGOGC, int(max(quiet, busy)*100/live))
}
