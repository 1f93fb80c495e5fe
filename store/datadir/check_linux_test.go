package datadir_test

import (
	"errors"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/store/datadir"
)

func takeSnapshot(snapshots *datadir.Snapshots, size int) error {
	_, transport := raft.NewInmemTransport("")
	sink, err := snapshots.Create(raft.SnapshotVersionMax, 1, 1, raft.Configuration{}, 1, transport)
	if err != nil {
		return err
	}
	if _, err := sink.Write(make([]byte, size)); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Each obstacle leaves enough free bytes, but makes a real snapshot fail.
func TestCheckSnapshotPredictsFailures(t *testing.T) {
	const size = 2 << 20
	for want, obstruct := range map[string]func(t *testing.T, d *datadir.Dir) (undo func()){
		"free inodes": func(t *testing.T, d *datadir.Dir) func() {
			must(t, os.Mkdir(d.Path("others"), 0o700))
			for i := range 100 {
				_ = os.WriteFile(d.Path("others", strconv.Itoa(i)), nil, 0o600) // The last ones find no inode.
			}
			return func() { must(t, os.RemoveAll(d.Path("others"))) }
		},
		"read-only file system": func(t *testing.T, d *datadir.Dir) func() {
			path := d.Path("raft")
			must(t, unix.Mount(path, path, "", unix.MS_BIND, ""))
			must(t, unix.Mount("", path, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
			return func() { must(t, unix.Unmount(path, 0)) }
		},
		"permission denied": func(t *testing.T, _ *datadir.Dir) func() {
			const nobody = 65534
			if err := syscall.Setresuid(nobody, nobody, 0); err != nil {
				testutil.SkipMissing(t, "root, to become another user: "+err.Error())
			}
			return func() { must(t, syscall.Setresuid(0, 0, 0)) }
		},
		"file size limit": func(t *testing.T, _ *datadir.Dir) func() { return testutil.LimitFileSize(t, size/2) },
	} {
		t.Run(want, func(t *testing.T) {
			path := smallDisk(t)
			must(t, unix.Mount("", path, "", unix.MS_REMOUNT, "nr_inodes=100"))
			d := openDir(t, path)
			snapshots, err := d.OpenSnapshots(hclog.NewNullLogger())
			must(t, err)
			must(t, d.CheckSnapshot(size, true))

			undo := obstruct(t, d)
			predicted, actual := d.CheckSnapshot(size, false), takeSnapshot(snapshots, size)
			undo()
			if predicted == nil || !strings.Contains(predicted.Error(), want) || actual == nil {
				t.Errorf("CheckSnapshot() = %v, and the snapshot ends with %v", predicted, actual)
			}
			must(t, takeSnapshot(snapshots, size))
			must(t, d.CheckSnapshot(size, true))
		})
	}
}

// A quota takes the same path as a file size limit that has gone by the time of the check.
func TestCheckSnapshotReportsALimitUntilASnapshotSucceeds(t *testing.T) {
	d := openDir(t, t.TempDir())
	snapshots, err := d.OpenSnapshots(hclog.NewNullLogger())
	must(t, err)
	undo := testutil.LimitFileSize(t, 1<<20)
	failed := takeSnapshot(snapshots, 2<<20)
	undo()
	if err := d.CheckSnapshot(0, true); !errors.Is(err, syscall.EFBIG) {
		t.Errorf("CheckSnapshot() = %v after a snapshot that ended with %v", err, failed)
	}
	must(t, takeSnapshot(snapshots, 2<<20))
	must(t, d.CheckSnapshot(0, true))
}

// A quota fails the write as a full disk does.
func TestProbeNeedsABlockAndLeavesNothing(t *testing.T) {
	path := smallDisk(t)
	must(t, datadir.WriteUnnamed(path))
	if left, err := os.ReadDir(path); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	fillDisk(t, create(t, path+"/ballast"))
	if err := datadir.WriteUnnamed(path); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("on a full disk: %v", err)
	}
}
