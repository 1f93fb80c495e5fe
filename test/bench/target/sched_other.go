//go:build !linux

package target

import (
	"errors"

	"golang.org/x/sys/unix"
)

// LowerPriority gives a process the lowest priority, which is nice 19.
func LowerPriority(pid int) error {
	const lowest = 19
	return unix.Setpriority(unix.PRIO_PROCESS, pid, lowest)
}

// Affinity returns no cores, because only Linux can pin a process.
func Affinity() ([]int, error) { return nil, nil }

// SetAffinity always fails, because only Linux can pin a process.
func SetAffinity(int, []int) error { return errors.ErrUnsupported }
