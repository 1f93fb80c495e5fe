package health

import (
	"time"

	"github.com/lookupd/lookupd/internal/api"
)

// A disk is slow if the log writes within slowDiskWindow took more than slowDiskMean on average, and there were at
// least slowDiskWrites. The alert LogSyncSlow has the same condition, which a test verifies.
const (
	slowDiskMean   = 200 * time.Millisecond
	slowDiskWindow = 5 * time.Minute
	slowDiskWrites = 3
)

const writeSlot = 10 * time.Second

func isDiskSlow(w *api.LogWrites) bool {
	return w != nil && w.Count >= slowDiskWrites && fromMillis(w.MeanMS) > slowDiskMean
}

// WriteWindow averages the recent log writes in bounded memory. It is not safe for concurrent use.
type WriteWindow struct {
	slots  [slowDiskWindow / writeSlot]writeSum
	latest int
}

type writeSum struct {
	began time.Time
	count int
	took  time.Duration
}

// Add records a write that has ended at now.
func (w *WriteWindow) Add(now time.Time, took time.Duration) {
	if now.Sub(w.slots[w.latest].began) >= writeSlot {
		w.latest = (w.latest + 1) % len(w.slots)
		w.slots[w.latest] = writeSum{began: now}
	}
	w.slots[w.latest].count++
	w.slots[w.latest].took += took
}

// Summary describes the writes in the window that ends at now.
func (w *WriteWindow) Summary(now time.Time) *api.LogWrites {
	var all writeSum
	for _, slot := range w.slots {
		if now.Sub(slot.began) < slowDiskWindow {
			all.count, all.took = all.count+slot.count, all.took+slot.took
		}
	}
	return &api.LogWrites{Count: all.count, MeanMS: all.took.Milliseconds() / int64(max(all.count, 1))}
}
