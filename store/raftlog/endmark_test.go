package raftlog_test

import (
	"errors"
	"syscall"
	"testing"

	"github.com/lookupd/lookupd/store/raftlog"
)

// A mark beyond the durable entries would make the next start refuse a sound log.
func TestFailedWriteDoesNotRaiseTheEndMark(t *testing.T) {
	t.Parallel()
	dir, disk := t.TempDir(), &sickDisk{broken: syscall.EIO}
	l := openWith(t, dir, raftlog.Config{OnFatal: func(error) {}})
	fill(t, l, 1, 1, 2)
	l.WrapBackend(func(b raftlog.Backend) raftlog.Backend { disk.Backend = b; return disk })
	if err := l.StoreLog(command(3, 1, "x")); !errors.Is(err, syscall.EIO) {
		t.Fatalf("StoreLog() = %v, want EIO", err)
	}
	must(t, disk.Close())
	if found, err := raftlog.Check(dir + "/raft.db"); err != nil || found.Marked != 2 {
		t.Errorf("Check() = %+v, %v, want a mark at 2", found, err)
	}
}
