package datadir_test

import (
	"errors"
	"os"
	"syscall"
	"testing"
)

// On Linux, a FIFO accepts writes, but fsync fails with EINVAL.
func TestIdentityIsReplacedOnlyOnceItIsSynced(t *testing.T) {
	t.Parallel()
	d := openDir(t, t.TempDir())
	id, l := mustStart(t, d)
	must(t, syscall.Mkfifo(d.Path("node.json.tmp"), 0o600))
	reader, err := os.OpenFile(d.Path("node.json.tmp"), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	must(t, err)
	defer reader.Close()

	if _, err := d.NextEpoch(id, l); !errors.Is(err, syscall.EINVAL) {
		t.Fatalf("NextEpoch() = %v, want the error of fsync", err)
	}
	must(t, l.Close())
	if next, _ := mustStart(t, d); next.NodeID != id.NodeID || next.Epoch <= id.Epoch {
		t.Errorf("the start after %+v has the identity %+v", id, next)
	}
}
