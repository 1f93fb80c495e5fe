package datadir_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
)

// smallDisk mounts a disk of 8 MiB.
func smallDisk(t *testing.T) string {
	t.Helper()
	path := t.TempDir()
	if err := unix.Mount("none", path, "tmpfs", 0, "size=8m,mode=0700"); err != nil {
		testutil.SkipMissing(t, "root, to mount a tmpfs: "+err.Error())
	}
	t.Cleanup(func() { must(t, unix.Unmount(path, unix.MNT_DETACH)) })
	return path
}

// fillDisk writes to w until its disk is full.
func fillDisk(t *testing.T, w io.Writer) {
	t.Helper()
	for _, size := range []int{1 << 20, 4 << 10} {
		for {
			if _, err := w.Write(make([]byte, size)); errors.Is(err, syscall.ENOSPC) {
				break
			} else {
				must(t, err)
			}
		}
	}
}

func create(t *testing.T, path string) *os.File {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	file, err := os.Create(path)
	must(t, err)
	t.Cleanup(func() { file.Close() })
	return file
}

// TestSnapshotOnAFullDisk: others fill the disk while a snapshot is written. All that it
// took must be free again at once, for the log.
func TestSnapshotOnAFullDisk(t *testing.T) {
	for name, fail := range map[string]func(t *testing.T, sink raft.SnapshotSink, ballast *os.File){
		"while it is written": func(t *testing.T, sink raft.SnapshotSink, _ *os.File) {
			fillDisk(t, sink)
			must(t, sink.Cancel())
		},
		"at its end": func(t *testing.T, sink raft.SnapshotSink, ballast *os.File) {
			for _, size := range []int{1 << 20, 1} { // the last byte stays in a buffer
				_, err := sink.Write(make([]byte, size))
				must(t, err)
			}
			fillDisk(t, ballast)
			if err := sink.Close(); !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("finished: %v", err)
			}
			must(t, ballast.Truncate(0))
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := openDir(t, smallDisk(t))
			snapshots, err := d.OpenSnapshots(hclog.NewNullLogger())
			must(t, err)
			ballast := create(t, d.Path("ballast"))
			before, err := datadir.FreeDisk(d.Path())
			must(t, err)
			_, transport := raft.NewInmemTransport("")
			sink, err := snapshots.Create(raft.SnapshotVersionMax, 1, 1, raft.Configuration{}, 1, transport)
			must(t, err)
			fail(t, sink, ballast)
			if after, err := datadir.FreeDisk(d.Path()); err != nil || after != before {
				t.Errorf("%d bytes were free, %d are: %v", before, after, err)
			}
			if left := listDir(t, d, "snapshots"); len(left) > 0 {
				t.Errorf("left behind: %v", left)
			}
		})
	}
}

// TestLeftoverFillsTheDisk: a peer was killed while it wrote a snapshot. The next start
// makes room before it finds the disk full.
func TestLeftoverFillsTheDisk(t *testing.T) {
	path := smallDisk(t)
	must(t, openDir(t, path).Close())
	leftover := create(t, filepath.Join(path, "raft", "snapshots", "1-70-1.tmp", "state.bin"))
	fillDisk(t, leftover)
	must(t, leftover.Close())
	d := openDir(t, path)
	if left := listDir(t, d, "snapshots"); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	must(t, d.Close())
	fillDisk(t, create(t, filepath.Join(path, "another's")))
	if _, err := datadir.Open(path); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("on a disk that others fill: %v", err)
	}
}

// TestRoom: what does not fit is not begun.
func TestRoom(t *testing.T) {
	path := smallDisk(t)
	must(t, datadir.Room(path, 3<<20))
	for name, size := range map[string]int64{"R7 more than is free": 5 << 20, "R7 more than any disk has": 1 << 62} {
		t.Run(name, func(t *testing.T) {
			if err := datadir.Room(path, size); !errors.Is(err, store.ErrDiskLow) {
				t.Errorf("room for %d bytes: %v", size, err)
			}
		})
	}
}
