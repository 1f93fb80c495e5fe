package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/logging"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/store/datadir"
)

// startWatchedDaemon starts a peer on path that has a snapshot, and is not writing one. Its fatal errors arrive on the
// channel.
func startWatchedDaemon(t *testing.T, path string) (*daemon, <-chan error) {
	t.Helper()
	fatal := make(chan error, 100)
	start := func() *daemon {
		cfg := loopbackOptions(t, path)
		cfg.Node.Snapshots.Interval = 50 * time.Millisecond
		d := newDaemon(cfg, hostEnvironment(), logging.New(io.Discard, cfg), func(err error) { fatal <- err })
		if err := d.start(); err != nil {
			t.Fatal(err)
		}
		return d
	}
	stop := func(d *daemon) {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	}
	first := start()
	awaitSnapshot(t, path) // A new cluster takes one once its format has risen.
	stop(first)
	d := start()
	t.Cleanup(func() { stop(d) })
	testutil.Eventually(t, d.node.Serving)
	return d, fatal
}

func awaitSnapshot(t *testing.T, path string) {
	t.Helper()
	testutil.Eventually(t, func() error {
		if done, _ := filepath.Glob(path + "/raft/snapshots/*/checksum"); len(done) == 0 {
			return errors.New("no snapshot is complete")
		}
		return nil
	})
}

func TestPeerWhoseFilesAreDeletedReportsItAndAllowsABackup(t *testing.T) {
	t.Parallel()
	path := t.TempDir() + "/data"
	d, fatal := startWatchedDaemon(t, path)
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
	testutil.Eventually(t, func() error {
		var p api.PeerStatus
		if d.describe(&p); !strings.HasPrefix(p.DataProblem, path) || p.RestartProblem != p.DataProblem {
			return fmt.Errorf("the problems are %q and %q", p.DataProblem, p.RestartProblem)
		}
		return nil
	})
	base := "http://" + d.http.Addr().String()
	for route, want := range map[string]string{
		api.PathStatus: "A restart may lose the data of solo.",
		"/metrics":     `lookupd_file_errors{setting="data-path"} 1`,
	} {
		testutil.Eventually(t, func() error {
			if body, _ := get(t, base+route); !strings.Contains(body, want) {
				return fmt.Errorf("%s lacks %q", route, want)
			}
			return nil
		})
	}
	body, status := get(t, base+api.PathSnapshot)
	if _, err := fsm.Inspect(strings.NewReader(body)); status != http.StatusOK || err != nil {
		t.Errorf("the backup has status %d: %v", status, err)
	}
	if len(fatal) > 0 || d.node.DiskLow() {
		t.Errorf("%d fatal errors, rejects names: %t", len(fatal), d.node.DiskLow())
	}
}

func TestPermissionsThatWouldFailAStartHoldUpARestart(t *testing.T) {
	t.Parallel()
	path := t.TempDir() + "/data"
	d, fatal := startWatchedDaemon(t, path)
	isRoot := os.Geteuid() == 0
	fails := map[os.FileMode]bool{0o777: true, 0o500: !isRoot}
	for _, mode := range []os.FileMode{0o777, 0o770, 0o500, 0o700} {
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
		testutil.Eventually(t, func() error {
			var p api.PeerStatus
			if d.describe(&p); (p.RestartProblem != "") != fails[mode] || p.DataProblem != "" {
				return fmt.Errorf("with mode %v, the problems are %q and %q", mode, p.DataProblem, p.RestartProblem)
			}
			return nil
		})
	}
	if len(fatal) > 0 {
		t.Error(<-fatal)
	}
}

func TestPeerReplacesADeletedSnapshot(t *testing.T) {
	t.Parallel()
	path := t.TempDir() + "/data"
	d, fatal := startWatchedDaemon(t, path)
	if err := os.RemoveAll(path + "/raft/snapshots"); err != nil {
		t.Fatal(err)
	}
	awaitSnapshot(t, path)
	testutil.Eventually(t, func() error { return d.dir.Maintain(d.log.Logger) })
	if len(fatal) > 0 {
		t.Error(<-fatal)
	}
}

func TestPeerExitsForARestartWhenItsDirectoryIsReplaced(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		testutil.SkipMissing(t, "/proc, to pin the directory")
	}
	base := t.TempDir()
	other, err := startDaemon(t, loopbackOptions(t, base+"/volume"))
	if err != nil {
		t.Fatal(err)
	}
	_, fatal := startWatchedDaemon(t, base+"/data")
	err = errors.Join(other.stop(), os.Rename(base+"/data", base+"/hidden"), os.Rename(base+"/volume", base+"/data"))
	if err != nil {
		t.Fatal(err)
	}
	if err := testutil.Receive(t, fatal, "a fatal error"); !errors.Is(err, datadir.ErrReplaced) ||
		exitFor(err).code != exitFailed {
		t.Errorf("exit code %d for %v", exitFor(err).code, err)
	}
}

func TestOnlyLastingProblemsOfTheDataDirectoryCount(t *testing.T) {
	t.Parallel()
	replaced, moved, unknown := datadir.ErrReplaced, datadir.ErrDisplaced, datadir.ErrUnknown
	for name, test := range map[string]struct {
		checks             []error
		confirmed, reports bool
	}{
		"lasting":                  {[]error{replaced, replaced, replaced}, true, true},
		"put back twice":           {[]error{replaced, replaced, nil, replaced, replaced}, false, false},
		"replaced only just now":   {[]error{moved, moved, replaced}, false, false},
		"stat fails":               {[]error{unknown, unknown, unknown}, false, false},
		"stat fails after a while": {[]error{moved, moved, moved, unknown}, false, true},
		"repaired":                 {[]error{moved, moved, moved, nil}, false, false},
	} {
		w := &dataWatch{log: slog.New(slog.DiscardHandler)}
		var last error
		for _, found := range test.checks {
			last = w.observe(found)
		}
		if (last != nil) != test.confirmed || (w.Problem() != "") != test.reports {
			t.Errorf("%s: confirmed %v, reports %q", name, last, w.Problem())
		}
	}
}

func TestBareMountPointExitsForARestart(t *testing.T) {
	t.Parallel()
	for _, err := range []error{datadir.ErrNotWritable, datadir.ErrReadOnly} {
		if e := exitFor(err); e.code != exitFailed || !strings.HasPrefix(e.next, mountFirst) {
			t.Errorf("%v: exit code %d, advice %q", err, e.code, e.next)
		}
	}
}

func TestLogNamesTheDataDirectoryInsteadOfItsPin(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	log := slog.New(unpinHandler{slog.NewTextHandler(&out, nil), "/data"}).With("component", "raft")
	log.Info("cannot write /proc/self/fd/7/a", "path", "/proc/self/fd/7/b",
		"err", &fs.PathError{Op: "open", Path: "/proc/self/fd/7/c", Err: fs.ErrNotExist})
	if got := out.String(); strings.Count(got, "/data/") != 3 || strings.Contains(got, "/proc") {
		t.Error(got)
	}
}
