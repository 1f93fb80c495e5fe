package raftlog_test

import (
	"errors"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/store/raftlog"
	"golang.org/x/sys/unix"
)

// withFailingSyscall runs fn on a thread on which one system call fails with EIO. The seccomp filter affects no other
// goroutine, because the runtime neither clones nor reuses a thread that stays locked.
func withFailingSyscall(t *testing.T, number uint32, fn func() error) (err error) {
	t.Helper()
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // The number of the system call is at offset 0.
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: number, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EIO)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	var errno unix.Errno
	testutil.Await(t, func() {
		runtime.LockOSThread()
		_ = unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) // If a failure matters, the next call fails too.
		_, _, errno = unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(program)))
		err = fn()
	}, "the write to return")
	if errno != 0 {
		testutil.SkipMissing(t, "seccomp filters: "+errno.Error())
	}
	return err
}

// A write that succeeds although no sync can succeed would not survive a power cut.
func TestWriteIsFatalUnlessItIsSynced(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		sync  uint32 // bbolt commits with fdatasync. The size of its file and the end mark are synced with fsync.
		write func(*raftlog.Log) error
	}{
		"entry": {unix.SYS_FDATASYNC, func(l *raftlog.Log) error { return l.StoreLog(command(3, 1, "x")) }},
		"term":  {unix.SYS_FDATASYNC, func(l *raftlog.Log) error { return l.SetUint64([]byte("CurrentTerm"), 2) }},
		"vote": {unix.SYS_FDATASYNC, func(l *raftlog.Log) error {
			return errors.Join(l.SetUint64([]byte("LastVoteTerm"), 1), l.Set([]byte("LastVoteCand"), []byte("b")))
		}},
		"larger file": {unix.SYS_FSYNC, func(l *raftlog.Log) error {
			return l.StoreLog(command(3, 1, strings.Repeat("x", 1<<20)))
		}},
		"truncation":       {unix.SYS_FDATASYNC, func(l *raftlog.Log) error { return l.DeleteRange(2, 2) }},
		"cleared end mark": {unix.SYS_FSYNC, func(l *raftlog.Log) error { return l.DeleteRange(2, 2) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l, disk, fatals := sickLog(t, 0)
			fill(t, l, 1, 1, 2)
			err := withFailingSyscall(t, tt.sync, func() error { return tt.write(l) })
			if err == nil || len(fatals.all()) != 1 {
				t.Errorf("the write returned %v and reported %v, want a fatal error", err, fatals.all())
			}
			if last, err := disk.LastIndex(); err != nil || last != 2 {
				t.Errorf("LastIndex() = %d, %v, want 2", last, err)
			}
		})
	}
}
