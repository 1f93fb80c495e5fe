package health

import (
	"fmt"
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

func checkDisk(_ Facts, p api.PeerStatus, report reportFunc) {
	if p.DataProblem != "" {
		report(api.Finding{
			Level:  api.LevelCrit,
			What:   fmt.Sprintf("the data directory of %s is not intact: %s", p.Name, p.DataProblem),
			Impact: "it still serves lookups, but a restart or a crash may lose its data",
			Next: "keep it running, and save a backup now with 'lookupctl snapshot save FILE'. " +
				"Its log says how to repair the directory",
			Runbook: "FileUnusable",
		})
	} else if p.DiskProblem != "" {
		report(api.Finding{
			Level:  api.LevelCrit,
			What:   fmt.Sprintf("%s cannot write its next snapshot: %s", p.Name, p.DiskProblem),
			Impact: "it rejects new topics and channels", Next: "correct that on its host",
		})
	} else if isDiskLow(p) {
		report(api.Finding{
			Level:  api.LevelCrit,
			What:   fmt.Sprintf("%s has %d MiB of disk left, less than it needs", p.Name, p.FreeDisk>>20),
			Impact: "it rejects new topics and channels",
			Next:   freeDiskSpace + ". If the disk is small by design, then lower -min-free-disk",
		})
	} else if p.FreeDisk > 0 && p.FreeDisk < diskWarnBytes {
		report(api.Finding{
			What:   fmt.Sprintf("%s has %d MiB of disk left", p.Name, p.FreeDisk>>20),
			Impact: "below -min-free-disk it rejects new topics and channels; on a full disk, it cannot vote",
			Next:   "make room",
		})
	}
	var what string
	switch {
	case isDiskSlow(p.LogWrites):
		what = fmt.Sprintf("is slow: a write took %d ms on average in the last %v minutes",
			p.LogWrites.MeanMS, slowDiskWindow.Minutes())
	case p.SlowWrites >= slowWritesWarn:
		what = fmt.Sprintf("stalls: it took more than half a second for %d writes in the last 10 minutes", p.SlowWrites)
	default:
		return
	}
	report(api.Finding{
		What: "the disk of " + p.Name + " " + what, Impact: "registrations wait, and the leader may change",
		Next:    "give it a faster disk, or set a higher -raft-timing on all peers and restart them " + oneAtATime,
		Runbook: "LogSyncSlow",
	})
}
