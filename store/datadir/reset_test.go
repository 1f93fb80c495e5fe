package datadir_test

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/store/datadir"
	"github.com/lookupd/lookupd/store/raftlog"
)

func TestReset(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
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
	if again, _ := mustStart(t, openDir(t, path)); again.NodeID != before.NodeID || again.Epoch != before.Epoch+1 {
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
		_, err := datadir.Reset(dir)
		must(t, err)
		var lock syscall.Stat_t
		must(t, syscall.Stat(filepath.Join(dir, "LOCK"), &lock))
		if lock.Uid != user {
			t.Errorf("%s: the lock file belongs to user %d", name, lock.Uid)
		}
	}
}
