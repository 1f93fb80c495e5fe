// Package model_test simulates a cluster with its nsqds, consumers and operators in virtual time.
//
// The state machine, the sessions, the leader's duties and the computation of /channels
// are the product's. Raft, the network and the NSQ programs are simulated. The loop is closed: nsqds create the
// channels that /channels names, and consumers create what they subscribe to on the nsqds that lookups return.
// The files named *oracle_test.go judge the outcome.
package model_test

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// defaultRuns is the number of histories in make test. Fewer say nothing about how often a rule is checked.
const defaultRuns = 300

// TestSimulation runs one random history for each seed.
//
//	LOOKUPD_MODEL_SEED=7 LOOKUPD_MODEL_RUNS=1000 go test -run Simulation ./model
//
// A failure prints its seed and history. The seed usually reproduces it, but goroutines that run at the same virtual
// instant may differ in their order.
func TestSimulation(t *testing.T) {
	first, runs := setting(t, "LOOKUPD_MODEL_SEED", 1), setting(t, "LOOKUPD_MODEL_RUNS", defaultRuns)
	// The live heap is tiny, so the default setting would collect garbage several times in each history.
	previous := debug.SetGCPercent(1000)
	t.Cleanup(func() { debug.SetGCPercent(previous) })
	maxFailures := setting(t, "LOOKUPD_MODEL_FAILURES", 1)
	var started, entries, failures atomic.Uint64
	var mu sync.Mutex // mu guards total.
	total := newTally(0)
	for worker := range runtime.GOMAXPROCS(0) {
		t.Run(fmt.Sprint("worker ", worker), func(t *testing.T) {
			t.Parallel()
			dir := stateDir(t)
			for failures.Load() < maxFailures {
				n := started.Add(1)
				if n > runs {
					return
				}
				var failure string
				synctest.Test(t, func(t *testing.T) {
					w := runHistory(t, first+n-1, dir)
					entries.Add(w.index())
					mu.Lock()
					total.add(w.oracle.tally)
					mu.Unlock()
					if w.failure != "" {
						failure = fmt.Sprintf("seed %d: %s\n%s", w.seed, w.failure, w.story())
					}
				})
				if failure != "" { // A failure inside the bubble would end this worker.
					failures.Add(1)
					t.Error(failure)
				}
			}
		})
	}
	t.Cleanup(func() {
		t.Logf("%d histories with %d log entries:\n%v", total.histories, entries.Load(), &total)
		if rare := total.hardlyChecked(); total.histories >= defaultRuns && len(rare) > 0 {
			t.Errorf("these rules were checked in fewer than %d%% of the histories: %v", minCheckedPercent, rare)
		}
		if err := total.checkExemptions(); total.histories >= defaultRuns && err != nil {
			t.Error(err)
		}
	})
}

func setting(t *testing.T, name string, value uint64) uint64 {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return value
	}
	value, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return value
}

// stateDir returns a temporary directory, in memory if possible: file operations dominate a history on a disk.
func stateDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "lookupd-model")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// runHistory runs the history of a seed and returns the stopped world.
func runHistory(t *testing.T, seed uint64, parent string) *world {
	t.Helper()
	dir, err := os.MkdirTemp(parent, "")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	w, err := newWorld(seed, dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := w.run(newScript(w).run); err != nil {
		t.Error(err)
	}
	return w
}
