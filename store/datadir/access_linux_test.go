package datadir_test

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
)

// TestDirectoriesOfLinux covers problems of a data directory that only Linux can show.
func TestDirectoriesOfLinux(t *testing.T) {
	for name, test := range map[string]func(*testing.T){
		"C4 not writable":       notWritable,
		"C4 tmpfs is warned of": onTmpfs,
		"D11 mode 000":          modeZero,
	} {
		t.Run(name, test)
	}
}

func notWritable(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	must(t, os.Mkdir(path, 0o500))
	must(t, os.Chmod(path, 0o555))
	dropCapabilities(t)
	for _, p := range []string{path, filepath.Join(path, "below")} {
		if _, err := datadir.Open(p); !errors.Is(err, datadir.ErrNotWritable) || !errors.Is(err, store.ErrRefused) {
			t.Errorf("%s: %v", p, err)
		}
	}
	if left, err := os.ReadDir(path); err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func onTmpfs(t *testing.T) {
	path, err := os.MkdirTemp("/dev/shm", "lookupd-test-")
	must(t, err)
	defer os.RemoveAll(path)
	if got := openDir(t, path).Warnings(); len(got) != 1 || !strings.Contains(got[0], path+" is on tmpfs") {
		t.Errorf("warnings %q", got)
	}
}

func modeZero(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	must(t, os.Mkdir(path, 0o700))
	must(t, os.Chmod(path, 0))
	dropCapabilities(t)
	if _, err := datadir.Open(path); !errors.Is(err, datadir.ErrNotWritable) || !strings.Contains(err.Error(), path) {
		t.Errorf("got %v", err)
	}
}

// dropCapabilities makes file permissions apply to the calling goroutine until the test ends, even if it runs as root.
// It keeps the user ID, because another user may be unable to enter the temporary directory.
func dropCapabilities(t *testing.T) {
	t.Helper()
	runtime.LockOSThread() // Capabilities belong to a thread.
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var original [2]unix.CapUserData // The two elements are the lower and the upper 32 capabilities.
	must(t, unix.Capget(&header, &original[0]))
	dropped := original
	dropped[0].Effective, dropped[1].Effective = 0, 0
	must(t, unix.Capset(&header, &dropped[0]))
	t.Cleanup(func() {
		must(t, unix.Capset(&header, &original[0]))
		runtime.UnlockOSThread()
	})
}
