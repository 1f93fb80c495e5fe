// Package model_test simulates a cluster with its nsqds, consumers and operators in virtual time.
//
// The state machine, the sessions, the leader's duties and the computation of /channels
// are the product's. Raft, the network and the NSQ programs are simulated. The loop is closed: nsqds create the
// channels that /channels names, and consumers create what they subscribe to on the nsqds that lookups return.
// The files named *oracle_test.go judge the outcome.
package model_test

import (
	"cmp"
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

// TestSimulation runs one random history for each seed of a range. These variables steer it:
//
//   - LOOKUPD_MODEL_SEED is the first seed, and LOOKUPD_MODEL_RUNS is the number of seeds.
//   - LOOKUPD_MODEL_SEARCH=1 says that the seeds are fresh, so that a few of them may fail. See tolerance.
//   - LOOKUPD_MODEL_FAILURES is the number of failures, beyond the tolerated ones, at which the run stops.
func TestSimulation(t *testing.T) {
	first, runs := setting(t, "LOOKUPD_MODEL_SEED", 1), setting(t, "LOOKUPD_MODEL_RUNS", defaultRuns)
	// The live heap is tiny, so the default setting would collect garbage several times in each history.
	previous := debug.SetGCPercent(1000)
	t.Cleanup(func() { debug.SetGCPercent(previous) })
	maxFailures := setting(t, "LOOKUPD_MODEL_FAILURES", 1)
	var started, entries, failures atomic.Uint64
	var mu sync.Mutex // mu guards total and allowed.
	total, allowed := newTally(0), tolerance{}
	if setting(t, "LOOKUPD_MODEL_SEARCH", 0) != 0 {
		allowed = searchTolerance(runs)
	}
	t.Logf("%d seeds from %d", runs, first)
	for worker := range runtime.GOMAXPROCS(0) {
		t.Run(fmt.Sprint("worker ", worker), func(t *testing.T) {
			t.Parallel()
			dir := stateDir(t)
			for failures.Load() < maxFailures {
				n := started.Add(1)
				if n > runs {
					return
				}
				result := runHistory(t, first+n-1, dir, (*script).run)
				entries.Add(result.entries)
				mu.Lock()
				total.add(result.tally)
				err := allowed.admit(result.failure)
				mu.Unlock()
				switch {
				case err != nil:
					failures.Add(1)
					t.Errorf("%v\n%v\n%s", result.failure, err, result.story)
				case result.failure != nil:
					t.Logf("tolerated: %v", result.failure)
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

// failure is the first thing that went wrong in a history.
type failure struct {
	seed uint64
	// rule is the rule that was broken. It is empty for other failures, such as a state machine that has stopped.
	rule    rule
	message string
}

// summary returns the rule and the message.
func (f *failure) summary() string {
	return fmt.Sprintf("%s: %s", cmp.Or(f.rule, "no rule"), f.message)
}

// String returns the failure with the command that repeats it. That command runs the seed several times, because
// goroutines that run at the same virtual instant may differ in their order.
func (f *failure) String() string {
	return fmt.Sprintf("seed %d: %s\n"+
		"repeat it with: LOOKUPD_MODEL_SEED=%[1]d LOOKUPD_MODEL_RUNS=1 "+
		"go test -C test -count=20 -failfast -run '^TestSimulation$' ./model",
		f.seed, f.summary())
}

// historyResult is what remains of a history after its world has stopped.
type historyResult struct {
	entries uint64 // entries is the length of the log.
	tally   tally
	failure *failure
	story   string // story is set only after a failure.
}

// runHistory runs a script in a new world in virtual time. The world's state is in a directory below parent.
func runHistory(t *testing.T, seed uint64, parent string, run func(*script)) (result historyResult) {
	t.Helper()
	dir, err := os.MkdirTemp(parent, "")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	synctest.Test(t, func(t *testing.T) {
		w, err := newWorld(seed, dir)
		if err != nil {
			t.Fatal(err)
		}
		if err := w.run(func() { run(newScript(w)) }); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
		result = historyResult{entries: w.index(), tally: w.oracle.tally, failure: w.failure}
		if w.failure != nil {
			result.story = w.story()
		}
	})
	return result
}

// runScenario runs a script that was written for one history, and fails the test if that breaks a rule.
func runScenario(t *testing.T, scenario func(*script)) {
	t.Helper()
	if result := runHistory(t, 1, stateDir(t), scenario); result.failure != nil {
		t.Errorf("%s\n%s", result.failure.summary(), result.story)
	}
}
