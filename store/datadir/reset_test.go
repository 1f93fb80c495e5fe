package datadir_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/store/datadir"
	"github.com/lookupd/lookupd/store/raftlog"
)

func TestReset(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	if _, err := datadir.Reset(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("without a directory: %v", err)
	}
	dir := openDir(t, path)
	before, log := mustStart(t, dir)
	if _, err := datadir.Reset(path); !errors.Is(err, datadir.ErrLocked) {
		t.Errorf("while a peer runs: %v", err)
	}
	must(t, errors.Join(log.Close(), dir.Close()))
	link := path + "-link"
	must(t, os.Symlink(path, link))

	kept, err := datadir.Reset(link)
	must(t, err)
	old, err := datadir.OpenOffline(kept)
	must(t, err)
	if old.Identity.NodeID != before.NodeID {
		t.Errorf("the copy is of %s, want %s", old.Identity.NodeID, before.NodeID)
	}
	must(t, old.Close())
	if _, err := datadir.Reset(path); !errors.Is(err, datadir.ErrEmpty) {
		t.Errorf("a second time: %v", err)
	}
	dir = openDir(t, path)
	after, log := mustStart(t, dir)
	if after.NodeID == before.NodeID || after.Epoch != 1 {
		t.Errorf("it starts as %+v, was %+v", after, before)
	}

	kept = datadir.SetAside(path)[0]
	if err := datadir.PutBack(kept); !errors.Is(err, datadir.ErrLocked) {
		t.Errorf("put back while a peer runs: %v", err)
	}
	must(t, errors.Join(log.Close(), dir.Close()))
	must(t, datadir.PutBack(kept))
	if again, _ := mustStart(t, openDir(t, path)); again.NodeID != before.NodeID || again.Epoch <= before.Epoch {
		t.Errorf("put back, it starts as %+v, was %+v", again, before)
	}
	if others := datadir.SetAside(path); len(others) != 1 || !datadir.IsSetAside(others[0]) {
		t.Errorf("set aside are %v", others)
	} else if old, err = datadir.OpenOffline(others[0]); err != nil || old.Identity.NodeID != after.NodeID {
		t.Errorf("%s has %+v, %v; want %s", others[0], old.Identity, err, after.NodeID)
	}
	must(t, old.Close())
}

// After a crash half way the peer must not start, and Reset goes on.
func TestResetAfterACrash(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	dir := openDir(t, path)
	_, log := mustStart(t, dir)
	must(t, errors.Join(log.StoreLog(command(1, 1, "x")), log.Close(), os.Remove(dir.Path("node.json"))))
	if _, _, _, err := start(dir, raftlog.Config{OnFatal: func(err error) { t.Errorf("fatal: %v", err) }}); !errors.Is(err, datadir.ErrIdentityMissing) {
		t.Errorf("half of the data: %v", err)
	}
	must(t, dir.Close())
	_, err := datadir.Reset(path)
	must(t, err)
	mustStart(t, openDir(t, path))
}

// A container platform gives a volume to root, and only its group to lookupd.
func TestResetAsRootLeavesTheLockFileToLookupdsUser(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testutil.SkipMissing(t, "root, to give files to another user")
	}
	const user, otherUser, noLock = 12345, 23456, -1
	for name, test := range map[string]struct{ dirOwner, lockOwner int }{
		"a volume of root":             {0, user},
		"a directory without the file": {user, noLock},
		"files from another host":      {user, otherUser},
	} {
		dir := t.TempDir()
		must(t, os.Chown(dir, test.dirOwner, user))
		must(t, os.Chown(putFile(t, dir, "node.json", "{}"), user, user))
		if test.lockOwner != noLock {
			must(t, os.Chown(putFile(t, dir, "LOCK", ""), test.lockOwner, user))
		}
		kept, err := datadir.Reset(dir)
		must(t, err)
		var lock, copied syscall.Stat_t
		must(t, errors.Join(syscall.Stat(filepath.Join(dir, "LOCK"), &lock), syscall.Stat(kept, &copied)))
		if lock.Uid != user || int(copied.Uid) != test.dirOwner {
			t.Errorf("%s: the lock file belongs to user %d, and the copy to %d", name, lock.Uid, copied.Uid)
		}
	}
}

func TestResetAsRootKeepsTheAccessOfAGroupMember(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testutil.SkipMissing(t, "root, to give files to another user")
	}
	const owner, member, group = 12345, 23456, 34567
	for _, hasLock := range []bool{true, false} {
		dir := t.TempDir()
		must(t, errors.Join(os.Chown(dir, owner, group), os.Chmod(dir, 0o770)))
		putFiles(t, dir, peerFiles...)
		if hasLock {
			must(t, os.Chown(putFile(t, dir, "LOCK", ""), member, member))
		}
		kept, err := datadir.Reset(dir)
		must(t, err)
		for _, path := range []string{kept, filepath.Join(dir, "LOCK")} {
			var file syscall.Stat_t
			must(t, syscall.Stat(path, &file))
			if file.Uid != member && (file.Gid != group || file.Mode&0o060 != 0o060) {
				t.Errorf("%s belongs to %d:%d with mode %o", path, file.Uid, file.Gid, file.Mode)
			}
		}
	}
}

// peerFiles stand for a peer's data. Reset and PutBack move them without reading them.
var peerFiles = []string{"node.json", "peers.json", "raft/raft.db", "state/http-address"}

func putFiles(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		putFile(t, dir, name, name)
	}
}

func checkHasFiles(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Error(err)
		}
	}
}

// failHalfway runs step on dir under a path so long that PATH_MAX allows node.json in a copy of that name, but not
// peers.json. Unlike permissions, this also stops root.
func failHalfway(t *testing.T, dir, copyName string, step func(dir string) error) {
	t.Helper()
	const maxPath = 4095
	length := maxPath - len("/"+copyName+"/node.json")
	deep := t.TempDir()
	for length-len(deep) > 200 {
		deep = filepath.Join(deep, strings.Repeat("d", 100))
	}
	must(t, os.MkdirAll(deep, 0o700))
	deep = filepath.Join(deep, strings.Repeat("d", length-len(deep)-1))
	must(t, os.Rename(dir, deep))
	if err := step(deep); !errors.Is(err, syscall.ENAMETOOLONG) {
		t.Errorf("got %v, want the error of the move", err)
	}
	must(t, os.Rename(deep, dir))
	if datadir.Used(dir) {
		t.Error("the identity is in place without all of its data, so the peer could start")
	}
}

func TestResetThatFailsHalfwayCanBeRepeated(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	putFiles(t, dir, peerFiles...)
	failHalfway(t, dir, "before-reset-20060102T150405.000Z", func(dir string) error {
		_, err := datadir.Reset(dir)
		return err
	})
	kept, err := datadir.Reset(dir)
	must(t, err)
	checkHasFiles(t, kept, peerFiles...)
}

func TestPutBackThatFailsHalfwayCanBeRepeated(t *testing.T) {
	t.Parallel()
	const name = "before-reset-20060102T150405.000Z-longer" // The reset with which PutBack begins must not fail.
	dir := t.TempDir()
	kept := filepath.Join(dir, name)
	putFiles(t, kept, peerFiles...)
	failHalfway(t, dir, name, func(dir string) error { return datadir.PutBack(filepath.Join(dir, name)) })
	checkHasFiles(t, dir, "raft/raft.db")
	putFiles(t, kept, "notes")
	must(t, datadir.PutBack(kept))
	checkHasFiles(t, dir, peerFiles...)
	checkHasFiles(t, kept, "notes")
}

func TestResetDoesNotMixItsCopyWithAnEarlierOne(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ earlier, current []string }{
		"the peer has started since":   {[]string{"node.json"}, peerFiles},
		"the earlier copy is complete": {peerFiles, []string{"peers.json"}},
		"it has no identity":           {[]string{"peers.json"}, []string{"peers.json"}},
	} {
		dir := t.TempDir()
		earlier := filepath.Join(dir, "before-reset-1")
		putFiles(t, earlier, test.earlier...)
		putFiles(t, dir, test.current...)
		putFiles(t, dir, "LOCK")
		kept, err := datadir.Reset(dir)
		if all := datadir.SetAside(dir); err != nil || !slices.Equal(all, []string{kept, earlier}) {
			t.Errorf("%s: Reset() = %s, %v, and the copies are %v", name, kept, err, all)
		}
	}
}
