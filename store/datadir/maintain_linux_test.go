package datadir_test

import (
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
)

var discard = slog.New(slog.DiscardHandler)

func shell(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// runningPeer returns an open data directory with a log and a snapshot.
func runningPeer(t *testing.T, path string) *datadir.Dir {
	t.Helper()
	d := openDir(t, path)
	_, l := mustStart(t, d)
	fill(t, l, 1, 1, 10)
	addSnapshot(t, d, 1, 5)
	_, err := d.MakeState()
	must(t, err)
	return d
}

// stoppedPeer leaves the data of a peer at path.
func stoppedPeer(t *testing.T, path string) {
	t.Helper()
	d := openDir(t, path)
	_, l := mustStart(t, d)
	fill(t, l, 1, 1, 10)
	must(t, errors.Join(l.Close(), d.Close()))
}

// contents returns all names below dir, with the content of those that are files.
func contents(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		content, _ := os.ReadFile(path)
		all[path] = string(content)
		return err
	}))
	return all
}

func TestNothingIsWrittenToADirectoryThatHasTakenTheName(t *testing.T) {
	t.Parallel()
	base := t.TempDir()
	stoppedPeer(t, base+"/volume")
	d := openDir(t, base+"/data")
	id, l := mustStart(t, d)
	shell(t, base, "mv data hidden; mv volume data")
	before := contents(t, base+"/data")

	fill(t, l, 1, 1, 20)
	must(t, l.DeleteRange(15, 20))
	addSnapshot(t, d, 1, 10)
	state, err := d.MakeState()
	must(t, err)
	putFile(t, state, "state-1.db", "")
	must(t, d.SaveIdentity(id))
	must(t, d.SaveAddresses(map[registry.NodeID]datadir.PeerAddress{"b-00000002": {Peer: "b:4162"}}))
	must(t, errors.Join(l.Close(), d.Close()))

	if !maps.Equal(before, contents(t, base+"/data")) {
		t.Error("the other directory has changed")
	}
	mustStart(t, openDir(t, base+"/hidden"))
}

func TestNothingIsWrittenBesideALogThatHasReplacedThePeers(t *testing.T) {
	t.Parallel()
	base := t.TempDir()
	stoppedPeer(t, base+"/other")
	d := openDir(t, base+"/data")
	id, _ := mustStart(t, d)
	snapshots, err := d.OpenSnapshots(hclog.NewNullLogger())
	must(t, err)
	shell(t, base, "rm -r data/*; cp -a other/* data")
	before := contents(t, base+"/data")
	_, transport := raft.NewInmemTransport("")
	_, err = snapshots.Create(raft.SnapshotVersionMax, 1, 1, raft.Configuration{}, 1, transport)
	for _, err := range []error{err, d.SaveIdentity(id), d.Maintain(discard)} {
		if !errors.Is(err, store.ErrLogDeleted) {
			t.Errorf("got %v", err)
		}
	}
	if !maps.Equal(before, contents(t, base+"/data")) {
		t.Error("the other peer's files have changed")
	}
}

func TestMaintain(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]error{
		"mv data away; mv away data":                   nil,
		"mv data away; ln -s away data":                nil,
		"ln -sfn data/. link":                          nil,
		"chmod -R g+rX data; chown -R $(id -u) data":   nil,
		"touch data/* data/raft/*; cp -al data copy":   nil,
		"cp data/node.json new; mv new data/node.json": nil,
		"rm -r data/node.json data/state data/LOCK":    nil,
		"rm link; ln -s link link":                     datadir.ErrUnknown,
		"rm data/raft/raft.db":                         store.ErrLogDeleted,
		"rm -r data":                                   store.ErrLogDeleted,
		"rm -r data; mv other data":                    store.ErrLogDeleted,
		"rm -r data/raft/snapshots":                    datadir.ErrSnapshotLost,
		"cp other/node.json data":                      datadir.ErrIdentityChanged,
		"mv data away":                                 datadir.ErrDisplaced,
		"mv data away; mkdir data":                     datadir.ErrDisplaced,
		"mv data away; mv other data":                  datadir.ErrReplaced,
		"ln -sfn other link":                           datadir.ErrReplaced,
	} {
		t.Run(script, func(t *testing.T) {
			t.Parallel()
			base := t.TempDir()
			stoppedPeer(t, base+"/other")
			shell(t, base, "mkdir -m 700 data; ln -s data link")
			d := runningPeer(t, base+"/link")
			must(t, d.Maintain(discard))
			shell(t, base, script)
			if err := d.Maintain(discard); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		})
	}
}

func TestNewSnapshotsAndStateFilesAreNoProblem(t *testing.T) {
	t.Parallel()
	path := t.TempDir()
	d := runningPeer(t, path)
	for index := uint64(6); index < 10; index++ { // Raft deletes all but the latest two.
		addSnapshot(t, d, 1, index)
		shell(t, path, "rm -f state/*; touch state/state-$$.db") // Loading a snapshot replaces the state file.
		must(t, d.Maintain(discard))
	}
}

func TestDeletedIdentityIsWrittenAgain(t *testing.T) {
	t.Parallel()
	path := t.TempDir()
	d := openDir(t, path)
	id, l := mustStart(t, d)
	must(t, os.Remove(path+"/node.json"))
	must(t, errors.Join(d.Maintain(discard), l.Close(), d.Close()))
	if next, _ := mustStart(t, openDir(t, path)); next.NodeID != id.NodeID {
		t.Errorf("peer %s has become %s", id.NodeID, next.NodeID)
	}
}

func TestMaintainWithMounts(t *testing.T) {
	t.Parallel()
	const inside = "LOOKUPD_TEST_MOUNTS"
	base := os.Getenv(inside)
	if base == "" { // The test runs again in a mount namespace of its own.
		if exec.CommandContext(t.Context(), "unshare", "-m", "true").Run() != nil {
			testutil.SkipMissing(t, "root, to mount file systems")
		}
		child := exec.CommandContext(t.Context(), "unshare", "-m", os.Args[0], "-test.run", "^"+t.Name()+"$")
		child.Env = append(os.Environ(), inside+"="+t.TempDir())
		if out, err := child.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	expect := func(d *datadir.Dir, when string, want error) {
		t.Helper()
		if err := d.Maintain(discard); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", when, err, want)
		}
	}
	must(t, syscall.Mount("none", base, "tmpfs", 0, ""))
	shell(t, base, "mkdir -m 700 lower upper work merged empty volume; mount -t tmpfs none lower")
	stoppedPeer(t, base+"/lower/data")
	stoppedPeer(t, base+"/other")
	shell(t, base, "mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work none merged")
	d := openDir(t, base+"/merged/data")
	mustStart(t, d)
	addSnapshot(t, d, 1, 5)
	expect(d, "after overlayfs has copied the files up", nil)

	d = runningPeer(t, base+"/data")
	for _, step := range []struct {
		script string
		want   error
	}{
		{"mount --bind data data", nil},
		{"mount --bind empty data", datadir.ErrDisplaced},
		{"mount --bind other data", datadir.ErrReplaced},
		{"umount data; umount data", nil},
	} {
		shell(t, base, step.script)
		expect(d, step.script, step.want)
	}

	shell(t, base, "cp -a other volume/data; mount -t tmpfs none volume")
	d = runningPeer(t, base+"/volume/data")
	shell(t, base, "umount -l volume")
	expect(d, "on a volume that ends with the process", datadir.ErrDisplaced)
}
