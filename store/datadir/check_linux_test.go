package datadir_test

import (
	"errors"
	"fmt"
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
	"github.com/lookupd/lookupd/store/raftlog"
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
			must(t, d.CheckSnapshot(size))

			undo := obstruct(t, d)
			predicted, actual := d.CheckSnapshot(size), takeSnapshot(snapshots, size)
			undo()
			if predicted == nil || !strings.Contains(predicted.Error(), want) || actual == nil {
				t.Errorf("CheckSnapshot() = %v, and the snapshot ends with %v", predicted, actual)
			}
			must(t, takeSnapshot(snapshots, size))
			must(t, d.CheckSnapshot(size))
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
	if err := d.CheckSnapshot(0); !errors.Is(err, syscall.EFBIG) {
		t.Errorf("CheckSnapshot() = %v after a snapshot that ended with %v", err, failed)
	}
	must(t, takeSnapshot(snapshots, 2<<20))
	must(t, d.CheckSnapshot(0))
}

// A quota fails the write as a full disk does.
func TestProbeNeedsABlockAndLeavesNothing(t *testing.T) {
	path := smallDisk(t)
	must(t, datadir.CheckWrite(path+"/not/created/yet"))
	if left, err := os.ReadDir(path); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	fillDisk(t, create(t, path+"/ballast"))
	if err := datadir.CheckWrite(path); !datadir.IsDiskFull(err) {
		t.Errorf("on a full disk: %v", err)
	}
}

// Check must refuse exactly what a start cannot work with: the start calls it, and a running peer relies on it.
func TestCheckAgreesWithAStartAboutPermissions(t *testing.T) {
	for _, file := range []string{
		"LOCK", "node.json", "node.json.tmp", "peers.json", "raft", "raft/raft.db", "raft/snapshots",
		"raft/snapshots/1-1-1", "raft/snapshots/1-1-2.tmp", "state", "another program's",
	} {
		for _, mode := range []os.FileMode{0, 0o500} {
			t.Run(fmt.Sprint(file, " ", mode), func(t *testing.T) {
				path := t.TempDir() + "/data"
				d := openDir(t, path)
				_, log := mustStart(t, d)
				fill(t, log, 1, 1, 3)
				must(t, log.SetUint64([]byte("CurrentTerm"), 1))
				must(t, errors.Join(d.SaveAddresses(nil), log.Close(), d.Close()))
				for _, name := range []string{
					"node.json.tmp", "raft/snapshots/1-1-1/meta.json", "raft/snapshots/1-1-2.tmp/meta.json",
					"state/state.db", "another program's/file",
				} {
					create(t, path+"/"+name)
				}
				must(t, os.Chmod(path+"/"+file, mode))
				t.Cleanup(func() { _ = os.Chmod(path+"/"+file, 0o700) }) // The start may have removed it.
				dropCapabilities(t)
				checked, started := datadir.Check(path), tryStart(path)
				if (checked == nil) != (started == nil) {
					t.Errorf("Check returns %v, and a start %v", checked, started)
				}
			})
		}
	}
}

func TestPeerStartsAlthoughItCannotCreateFilesBesideItsLog(t *testing.T) {
	path := t.TempDir() + "/data"
	must(t, tryStart(path))
	must(t, os.Chmod(path+"/raft", 0o500))
	t.Cleanup(func() { must(t, os.Chmod(path+"/raft", 0o700)) })
	dropCapabilities(t)
	must(t, errors.Join(datadir.Check(path), datadir.CheckWrite(path), tryStart(path)))
}

func tryStart(path string) error {
	d, err := datadir.Open(path)
	if err != nil {
		return err
	}
	defer d.Close()
	_, log, _, err := start(d, raftlog.Config{OnFatal: func(error) {}})
	if err != nil {
		return err
	}
	_, err = d.MakeState()
	return errors.Join(err, log.Close())
}
