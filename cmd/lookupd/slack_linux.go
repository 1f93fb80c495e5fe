package main

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// timerSlack is how late the kernel may end a sleep. The timers of an idle Go program are no more precise anyway.
	timerSlack = time.Millisecond
	// kernelTimerSlack is Linux's default.
	kernelTimerSlack = 50 * time.Microsecond
)

// relaxTimers raises the timer slack of all threads, unless the operator has set one, as with systemd's TimerSlackNSec.
//
// Go's runtime sleeps for microseconds in its monitor thread, and before it steals a goroutine. At a low load, waking
// from those sleeps costs more than the requests do. A build with cgo cannot change all threads, and is only slower.
func relaxTimers() {
	current, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err == nil && time.Duration(current) == kernelTimerSlack {
		_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
	}
}
