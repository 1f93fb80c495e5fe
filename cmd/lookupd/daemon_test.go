package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/cmd/lookupd/internal/logging"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/store/datadir"
	"github.com/lookupd/lookupd/store/raftlog"
)

func TestMain(m *testing.M) {
	raftlog.CheckIfAsked()
	m.Run()
}

func loopbackOptions(t *testing.T, dataPath string, more ...string) *config.Config {
	t.Helper()
	cfg, err := config.Parse(append([]string{
		"-data-path", dataPath, "-node-name=solo", "-tcp-address=127.0.0.1:0", "-http-address=127.0.0.1:0",
		"-peer-address=127.0.0.1:0", "-gossip-address=127.0.0.1:0", "-broadcast-address=127.0.0.1",
	}, more...), nil)
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

// hostEnvironment is for the tests that need the kernel's sockets.
func hostEnvironment() environment {
	return processEnvironment(slog.New(slog.DiscardHandler), func() uint64 { return 0 })
}

// newHostDaemon returns a daemon on the kernel's sockets, whose exit fails the test.
func newHostDaemon(t *testing.T, cfg *config.Config, log *logging.Logger) *daemon {
	return newDaemon(cfg, hostEnvironment(), log, func(err error) { t.Errorf("fatal: %v", err) })
}

func startDaemon(t *testing.T, cfg *config.Config) (*daemon, error) {
	t.Helper()
	d := newHostDaemon(t, cfg, logging.New(io.Discard, cfg))
	return d, d.start()
}

// This test cannot run in parallel, because Raft reports its metrics to a process-wide sink.
func TestDaemonServesAndStops(t *testing.T) {
	cfg := loopbackOptions(t, t.TempDir()+"/data", "-stop-timeout=30s")
	for range 2 { // The second start reuses the data directory.
		d, err := startDaemon(t, cfg)
		if err != nil {
			t.Fatal(err)
		}
		base := "http://" + d.http.Addr().String()
		for path, want := range map[string]string{
			"/ping": "OK", "/info": version, "/livez": "", "/v1/status": `"seen_by":"solo"`,
			"/metrics": "lookupd_raft_is_leader 1",
		} {
			testutil.Eventually(t, func() error {
				if body, status := get(t, base+path); status != http.StatusOK || !strings.Contains(body, want) {
					return fmt.Errorf("%s: %d %.300s", path, status, body)
				}
				return nil
			})
		}
		if err := d.stop(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestListenLogLinesMatchNSQLookupd(t *testing.T) {
	t.Parallel()
	for format, want := range map[string]string{
		"nsq": " INFO: TCP: listening on ADDRESS\n", "json": `"msg":"TCP: listening","address":{"IP":"127.0.0.1"`,
	} {
		cfg := loopbackOptions(t, t.TempDir()+"/data", "-log-format="+format)
		var logged syncBuffer
		d := newHostDaemon(t, cfg, logging.New(&logged, cfg))
		if err := d.start(); err != nil {
			t.Fatal(err)
		}
		if want := strings.Replace(want, "ADDRESS", d.tcp.Addr().String(), 1); !strings.Contains(logged.String(),
			want) {
			t.Errorf("no %q in %s", want, logged.String())
		}
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	}
}

func get(t *testing.T, url string) (body string, status int) {
	t.Helper()
	response, err := testutil.Operator.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(data), response.StatusCode
}

func TestFailedStartNamesTheCauseAndReleasesResources(t *testing.T) {
	path := t.TempDir() + "/data"
	running, err := startDaemon(t, loopbackOptions(t, path))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := running.stop(); err != nil {
			t.Error(err)
		}
	})

	t.Run("C5 second process on the directory", func(t *testing.T) {
		_, err := startDaemon(t, loopbackOptions(t, path))
		if !errors.Is(err, datadir.ErrLocked) || !strings.Contains(err.Error(), path) {
			t.Fatal(err)
		}
	})
	for flag, set := range map[string]func(*config.Config, string){
		"tcp-address":    func(cfg *config.Config, a string) { cfg.TCP.Address = a },
		"http-address":   func(cfg *config.Config, a string) { cfg.HTTP.Address = a },
		"peer-address":   func(cfg *config.Config, a string) { cfg.Node.PeerAddress = a },
		"gossip-address": func(cfg *config.Config, a string) { cfg.Node.GossipAddress = a },
	} {
		t.Run("C3 port in use: "+flag, func(t *testing.T) {
			taken, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer taken.Close()
			refusedUntouched(t, "-"+flag, func(cfg *config.Config) { set(cfg, taken.Addr().String()) })
		})
	}
	t.Run("C3 two listeners on one port", func(t *testing.T) {
		address := testutil.FreeAddress(t)
		_, port, err := net.SplitHostPort(address)
		if err != nil {
			t.Fatal(err)
		}
		refusedUntouched(t, "-http-address", func(cfg *config.Config) {
			cfg.TCP.Address, cfg.HTTP.Address = address, "0.0.0.0:"+port
		})
	})
	t.Run("C6 bad name", func(t *testing.T) {
		cfg := loopbackOptions(t, t.TempDir()+"/data")
		cfg.Node.Name = "a/b"
		if _, err := startDaemon(t, cfg); exitFor(err).code != exitConfig || !strings.Contains(err.Error(), `"a/b"`) {
			t.Fatalf("exit code %d: %v", exitFor(err).code, err)
		}
	})
	t.Run("C4 directory is a file", func(t *testing.T) {
		file := t.TempDir() + "/data"
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := startDaemon(t, loopbackOptions(t, file)); err == nil || !strings.Contains(err.Error(), file) {
			t.Fatal(err)
		}
	})
}

func TestRefusedDataDirectoryLogsTheNextStep(t *testing.T) {
	for name, test := range map[string]struct {
		spoil func(path string) error
		code  int
		next  string
	}{
		"D1 log missing": {
			func(p string) error { return os.RemoveAll(p + "/raft") }, exitRefused, "'lookupctl reset /",
		},
		"D2 log cut": {
			func(p string) error { return os.Truncate(p+"/raft/raft.db", 20_000) }, exitDamaged, "'lookupctl reset /",
		},
		"D13 identity gone": {
			func(p string) error { return os.Remove(p + "/node.json") }, exitRefused, "restore node.json",
		},
		"D14 newer identity": {
			func(p string) error { return os.WriteFile(p+"/node.json", []byte(`{"format":2}`), 0o600) }, exitRefused,
			"the version that wrote",
		},
		"raft's peers.json": {
			func(p string) error { return os.WriteFile(p+"/raft/peers.json", []byte("[]"), 0o600) }, exitRefused,
			"lookupctl recover apply",
		},
		"C4 writable for all": {func(p string) error { return os.Chmod(p, 0o777) }, exitRefused, "chmod 0700"},
	} {
		t.Run(name, func(t *testing.T) {
			path := t.TempDir() + "/data"
			d, err := startDaemon(t, loopbackOptions(t, path))
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(d.stop(), test.spoil(path)); err != nil {
				t.Fatal(err)
			}
			var out bytes.Buffer
			code := run([]string{
				"-data-path", path, "-tcp-address=127.0.0.1:0", "-http-address=127.0.0.1:0",
				"-peer-address=127.0.0.1:0", "-gossip-address=127.0.0.1:0",
			}, nil, io.Discard, &out)
			if code != test.code || !strings.Contains(out.String(), "next: ") ||
				!strings.Contains(out.String(), test.next) {
				t.Errorf("exit code %d: %s", code, out.String())
			}
			if strings.Contains(out.String(), "lookupctl reset") &&
				!strings.Contains(out.String(), "lookupctl recover plan "+path) {
				t.Errorf("the only peer is told to join others, with no alternative: %s", out.String())
			}
		})
	}
}

func TestDirectoryOfAnotherProgramIsRefusedWithoutAdviceToResetIt(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/state", []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	code := run([]string{
		"-data-path", dir, "-tcp-address=127.0.0.1:0", "-http-address=127.0.0.1:0",
		"-peer-address=127.0.0.1:0", "-gossip-address=127.0.0.1:0",
	}, nil, io.Discard, &out)
	if text := out.String(); code != exitRefused || !strings.Contains(text, "a directory that only lookupd uses") ||
		strings.Contains(text, "lookupctl reset") {
		t.Errorf("exit code %d: %s", code, text)
	}
}

func TestOldDataLayoutIsRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if out, err := exec.Command("tar", "xzf", "../../test/released/testdata/b65b787/data.tgz", "-C",
		dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	var out bytes.Buffer
	code := run([]string{
		"-data-path", dir + "/data", "-tcp-address=127.0.0.1:0", "-http-address=127.0.0.1:0",
		"-peer-address=127.0.0.1:0", "-gossip-address=127.0.0.1:0",
	}, nil, io.Discard, &out)
	if text := out.String(); code != exitRefused || !strings.Contains(text, "commit b65b787") ||
		!strings.Contains(text, "lookupctl migrate") || strings.Contains(text, "reset") {
		t.Errorf("D15 exit code %d: %s", code, text)
	}
}

// refusedUntouched checks that a start with the given fault fails, names the flag and leaves the data unchanged.
func refusedUntouched(t *testing.T, flag string, fault func(*config.Config)) {
	t.Helper()
	cfg := loopbackOptions(t, t.TempDir()+"/data")
	restart := func() {
		t.Helper()
		d, err := startDaemon(t, cfg)
		if err != nil {
			t.Fatal(err)
		}
		if err := d.stop(); err != nil {
			t.Fatal(err)
		}
	}
	restart()
	before := dataFiles(t, cfg.DataPath)
	bad := loopbackOptions(t, cfg.DataPath)
	fault(bad)
	if _, err := startDaemon(t, bad); err == nil || !strings.Contains(err.Error(), flag+": ") ||
		!strings.Contains(err.Error(), "address already in use") {
		t.Errorf("got %v", err)
	}
	if after := dataFiles(t, cfg.DataPath); after != before {
		t.Error("the data was touched")
	}
	restart()
}

// dataFiles returns the contents of the identity file and the Raft log.
func dataFiles(t *testing.T, path string) (files [2]string) {
	t.Helper()
	for i, name := range []string{"node.json", "raft/raft.db"} {
		content, err := os.ReadFile(filepath.Join(path, name))
		if err != nil {
			t.Fatal(err)
		}
		files[i] = string(content)
	}
	return files
}

func TestEvenBootstrapExpectLogsAWarning(t *testing.T) {
	t.Parallel()
	for name, voters := range map[string]int{"C6 2 voters": 2, "C6 4 voters": 4} {
		t.Run(name, func(t *testing.T) {
			var out bytes.Buffer
			cfg := loopbackOptions(t, t.TempDir()+"/data")
			cfg.Node.BootstrapExpect = voters
			d := newHostDaemon(t, cfg, logging.New(&out, cfg))
			if err := d.start(); err != nil {
				t.Fatal(err)
			}
			if err := d.stop(); err != nil {
				t.Fatal(err)
			}
			if !strings.Contains(out.String(), "an even number of peers") {
				t.Errorf("no warning in %s", out.String())
			}
		})
	}
}
