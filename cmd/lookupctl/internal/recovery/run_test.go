package recovery_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/recovery"
	"github.com/lookupd/lookupd/internal/testutil"
)

var peerFiles = []string{"node.json", "peers.json", "raft/raft.db", "raft/snapshots/1/state.bin"}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newFailingRecovery returns a recovery that fails after its backup, because each file contains only its own name.
func newFailingRecovery(t *testing.T) recovery.Recovery {
	t.Helper()
	dir := t.TempDir()
	for _, name := range peerFiles {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(name), 0o600))
	}
	return recovery.Recovery{From: dir, Dir: dir, Backup: filepath.Join(dir, "before-recovery-1")}
}

func TestFailedRecoveryLeavesACompleteAndPrivateBackup(t *testing.T) {
	r := newFailingRecovery(t)
	if _, err := r.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "are in "+r.Backup) {
		t.Errorf("Run() = %v, want an error that names the backup", err)
	}
	for _, name := range peerFiles {
		if content, err := os.ReadFile(filepath.Join(r.Backup, name)); string(content) != name {
			t.Errorf("the backup of %s is %q, %v", name, content, err)
		}
	}
	for _, name := range []string{".", "raft/raft.db"} {
		info, err := os.Stat(filepath.Join(r.Backup, name))
		must(t, err)
		if info.Mode().Perm()&0o077 != 0 {
			t.Errorf("the backup of %s has the mode %v", name, info.Mode())
		}
	}
}

func TestRecoveryDoesNotBeginWithoutACompleteBackup(t *testing.T) {
	for name, test := range map[string]struct {
		inject func(r *recovery.Recovery, interrupt func()) error
		want   string
	}{
		"Ctrl-C": {
			func(_ *recovery.Recovery, interrupt func()) error { interrupt(); return nil }, "nothing was recovered",
		},
		"the addresses cannot be read": {func(r *recovery.Recovery, _ func()) error {
			path := filepath.Join(r.Dir, "peers.json")
			return errors.Join(os.Remove(path), os.Mkdir(path, 0o700))
		}, "nothing was recovered"},
		"a snapshot cannot be copied": {func(r *recovery.Recovery, _ func()) error {
			return syscall.Mkfifo(filepath.Join(r.Dir, "raft", "snapshots", "2"), 0o600)
		}, "nothing was recovered"},
		"the chosen copy cannot be put back": {func(r *recovery.Recovery, _ func()) error {
			r.From = filepath.Join(r.Dir, "before-reset-1")
			return os.Chmod(r.Dir, 0o777)
		}, "chmod 0700"},
	} {
		ctx, interrupt := context.WithCancel(t.Context())
		r := newFailingRecovery(t)
		must(t, test.inject(&r, interrupt))
		if _, err := r.Run(ctx); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: Run() = %v, want an error with %q", name, err, test.want)
		}
		if _, err := os.Stat(r.Backup); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: an incomplete backup remains: %v", name, err)
		}
		interrupt()
	}
}

func TestFailedRecoveryAsRootRestoresTheOwnersAndFollowsNoLink(t *testing.T) {
	if os.Geteuid() != 0 {
		testutil.SkipMissing(t, "root, to give files to other users")
	}
	const user, otherUser = 12345, 23456
	r, foreign := newFailingRecovery(t), t.TempDir()
	identity, link := filepath.Join(r.Dir, "node.json"), filepath.Join(r.Dir, "state")
	must(t, errors.Join(os.Chown(identity, user, user), os.Chown(r.Dir, otherUser, user), os.Symlink(foreign, link)))
	if _, err := r.Run(t.Context()); err == nil {
		t.Error("the recovery has succeeded")
	}
	for path, want := range map[string]uint32{r.Dir: otherUser, link: user, foreign: 0} {
		var file syscall.Stat_t
		must(t, syscall.Lstat(path, &file))
		if file.Uid != want {
			t.Errorf("%s belongs to user %d, want %d", path, file.Uid, want)
		}
	}
}

func TestRecoveryAsRootSharesOnlyItsOwnFilesWithTheGroupOfTheLog(t *testing.T) {
	if os.Geteuid() != 0 {
		testutil.SkipMissing(t, "root, to give files to other users")
	}
	const group = 12345
	for logMode, want := range map[fs.FileMode]fs.FileMode{0o660: 0o660, 0o640: 0o600} {
		r := newFailingRecovery(t)
		log, foreign := filepath.Join(r.Dir, "raft", "raft.db"), filepath.Join(r.Dir, "raft", "notes")
		must(t, errors.Join(os.Chown(log, 0, group), os.Chmod(log, logMode), os.WriteFile(foreign, nil, 0o600)))
		if _, err := r.Run(t.Context()); err == nil {
			t.Error("the recovery has succeeded")
		}
		check := func(path string, gid uint32, mode fs.FileMode) {
			info, err := os.Stat(path)
			must(t, err)
			if got := info.Sys().(*syscall.Stat_t).Gid; got != gid || info.Mode() != mode {
				t.Errorf("%s has group %d and mode %v, want %d and %v", path, got, info.Mode(), gid, mode)
			}
		}
		check(log, group, logMode)
		check(filepath.Join(r.Dir, "node.json"), group, want)
		check(filepath.Join(r.Backup, "raft", "raft.db"), group, want)
		check(foreign, 0, 0o600)
	}
}
