package raftlog_test

import (
	"errors"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/store/raftlog"
)

// This pins the text of bbolt's error, and shows that a transaction can be repeated after it.
func TestFailedResizeKeepsItsCauseAndCanBeRetried(t *testing.T) {
	const limit = 1 << 20
	var (
		undo   func()
		failed error
	)
	dir := t.TempDir()
	l := openWith(t, dir, raftlog.Config{
		OnFatal: func(err error) { t.Errorf("fatal: %v", err) },
		Retry: func(transaction func() error) error {
			err := transaction()
			if failed == nil && err != nil {
				failed = err
				undo()
				return transaction()
			}
			return err
		},
	})
	fill(t, l, 1, 1, 10)
	undo = testutil.LimitFileSize(t, limit)
	must(t, l.StoreLog(command(11, 1, strings.Repeat("x", 2*limit))))
	if cause, ok := errors.AsType[*fs.PathError](failed); !ok || cause.Op != "truncate" ||
		!errors.Is(cause, syscall.EFBIG) {
		t.Errorf("the first attempt ended with %#v", failed)
	}
	var entry raft.Log
	must(t, errors.Join(l.GetLog(11, &entry), l.Close()))
	if found, err := raftlog.Check(dir + "/raft.db"); err != nil || found.Last.Index != 11 {
		t.Errorf("the log has %+v, %v", found, err)
	}
}
