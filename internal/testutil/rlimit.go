package testutil

import (
	"syscall"
	"testing"
)

// LimitFileSize sets the maximum file size until undo is called. The limit applies to the whole process, so the test
// must not run in parallel, and should print nothing meanwhile.
func LimitFileSize(t testing.TB, size uint64) (undo func()) {
	t.Helper()
	var previous syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_FSIZE, &previous); err != nil {
		t.Fatal(err)
	}
	set := func(limit syscall.Rlimit) {
		if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &limit); err != nil {
			t.Fatal(err)
		}
	}
	set(syscall.Rlimit{Cur: size, Max: previous.Max})
	undo = func() { set(previous) }
	t.Cleanup(undo)
	return undo
}
