package target

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// LowerPriority gives all threads of a process the lowest priority, which is nice 19.
func LowerPriority(pid int) error {
	const lowest = 19
	return eachThread(pid, func(tid int) error { return unix.Setpriority(unix.PRIO_PROCESS, tid, lowest) })
}

// Affinity returns the cores on which the calling thread may run.
func Affinity() (cores []int, _ error) {
	var set unix.CPUSet
	if err := unix.SchedGetaffinity(0, &set); err != nil {
		return nil, err
	}
	for core := 0; len(cores) < set.Count(); core++ {
		if set.IsSet(core) {
			cores = append(cores, core)
		}
	}
	return cores, nil
}

// SetAffinity restricts all threads of a process to the given cores. A Go program adapts GOMAXPROCS to their number
// within a second.
func SetAffinity(pid int, cores []int) error {
	var set unix.CPUSet
	for _, core := range cores {
		set.Set(core)
	}
	return eachThread(pid, func(tid int) error { return unix.SchedSetaffinity(tid, &set) })
}

// eachThread calls set for each thread of a process, because Linux schedules threads. A new thread inherits its
// creator's settings, which may still be the old ones, so eachThread repeats until it finds no new thread.
func eachThread(pid int, set func(tid int) error) error {
	done := map[int]bool{}
	for {
		threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
		if err != nil {
			return err
		}
		before := len(done)
		for _, thread := range threads {
			tid, err := strconv.Atoi(thread.Name())
			if err != nil || done[tid] {
				continue
			}
			if err := set(tid); err != nil && !errors.Is(err, unix.ESRCH) {
				return fmt.Errorf("thread %d of process %d: %w", tid, pid, err)
			}
			done[tid] = true
		}
		if len(done) == before {
			return nil
		}
	}
}
