//go:build !linux

package target

import "golang.org/x/sys/unix"

// LowerPriority gives a process the lowest priority, which is nice 19.
func LowerPriority(pid int) error {
	const lowest = 19
	return unix.Setpriority(unix.PRIO_PROCESS, pid, lowest)
}
