package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/internal/build"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
)

// bundle is a tar.gz with one file.
func bundle(t *testing.T) []byte {
	t.Helper()
	var b bytes.Buffer
	zipped := gzip.NewWriter(&b)
	archive := tar.NewWriter(zipped)
	content := bytes.Repeat([]byte("what ails it\n"), 1000)
	if err := archive.WriteHeader(&tar.Header{
		Name: "lookupd-a/log.txt", Size: int64(len(content)),
		Mode: 0o600,
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := archive.Write(content); err != nil {
		t.Fatal(err)
	}
	if err := archive.Close(); err != nil {
		t.Fatal(err)
	}
	if err := zipped.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// newProcessPeer is a peer that can be looked into.
func newProcessPeer(t *testing.T) *fakePeer {
	t.Helper()
	return newFakePeer(t, map[string]any{
		"GET /v1/status": degraded(),
		"GET /v1/config": api.Settings{SeenBy: "a", Version: "0.1.0", Settings: []api.Setting{
			{Name: "data-path", Value: "/data", Origin: "flag"}, {Name: "log-level", Value: "info", Origin: "default"},
		}},
		"PUT /v1/log-level?level=debug":    api.LogLevel{Level: "debug", Before: "info"},
		"PUT /v1/log-level?level=loud":     http.StatusBadRequest,
		"GET /v1/logs?lines=100":           []byte("one\ntwo\n"),
		"GET /v1/logs?lines=1":             []byte("two\n"),
		"GET /v1/logs?follow=true&lines=5": []byte("one\nlast\n"),
		"GET /v1/bundle":                   bundle(t),
	})
}

func TestProcessCommandsPrintResults(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		args string
		code int
		out  string
	}{
		{"config show", 0, "a, version 0.1.0\nSETTING    VALUE  ORIGIN\ndata-path  /data  flag\n"},
		{"config show -o csv", 0, "SETTING,VALUE,ORIGIN\ndata-path,/data,flag\n"},
		{"config show log_level -o csv", 0, "SETTING,VALUE,ORIGIN\nlog-level,info,default\n"},
		{"config show -o json", 0, `"origin":"flag"`},
		{"config show data-path -o json", 0, `[{"name":"data-path","value":"/data","origin":"flag"}]`},
		{"config show data-dir", 1, `has no setting "data-dir"`},
		{"config", 0, "Show the settings of a peer"},
		{"log-level", 0, "info"},
		{"log-level debug", 0, "log level is now debug (was info)"},
		{"log-level debug -o json", 0, `"before":"info"`},
		{"log-level loud", 1, "WOULD_LOSE_QUORUM"}, // what the fake fails with
		{"log-level debug info", 2, "got 2 arguments; usage: lookupctl log-level [LEVEL]"},
		{"logs", 0, "one\ntwo\n"},
		{"monitor", 0, "one\ntwo\n"},
		{"logs -n 1", 0, "two\n"},
		{"logs -f -n 5", 1, "one\nlast\nlookupctl: ADDRESS closed the log stream because it is shutting down\n"},
		{"logs x", 2, "unknown command"},
		{"version", 0, "lookupctl " + build.Name()},
		{"version", 0, "b     0.1.0"},
		{"version --client", 0, "lookupctl " + build.Name()},
		{"-version", 0, "lookupctl version " + build.Name()},
		{"version -o json", 0, `"peers":[{"name":"a","version":"0.1.0"}`},
		{"debug a b", 2, "got 2 arguments; usage: lookupctl debug [FILE]"},
		{"operator autopilot set-config", 2, "these are flags of lookupd"},
		{"defrag", 2, "not needed"},
		{"config validate", 2, "usage: lookupctl config validate FILE"},
		{"config validate -insecure", 2, "name FILE first"},
		{"config validate --help", 0, "Validates a configuration file"},
	} {
		t.Run(test.args, func(t *testing.T) {
			p := newProcessPeer(t)
			code, out, stderr := call(t, map[string]string{"LOOKUPD_ADDR": p.address}, strings.Fields(test.args)...)
			printed := strings.ReplaceAll(out+stderr, p.address, "ADDRESS")
			if code != test.code || !strings.Contains(printed, test.out) {
				t.Errorf("exit code %d, want %d:\n%s\nwant %s", code, test.code, printed, test.out)
			}
		})
	}
	if code, out, _ := call(t, nil, "version", "-a", testutil.FreeAddress(t)); code != exitFailed ||
		!strings.Contains(out, build.Name()) {
		t.Errorf("without a peer: exit code %d, %s", code, out)
	}
}

// TestBadRequestDoesNotFailOver: what one peer refuses, the next would refuse too.
func TestBadRequestDoesNotFailOver(t *testing.T) {
	t.Parallel()
	first, second := newProcessPeer(t), newProcessPeer(t)
	first.responses["GET /v1/logs?lines=-3"] = http.StatusBadRequest
	code, _, stderr := call(t, nil, "logs", "-n=-3", "-a", first.address, "-a", second.address)
	// what the fake fails with
	if code != exitFailed || strings.Count(stderr, "WOULD_LOSE_QUORUM") != 1 || len(second.asked) > 0 {
		t.Errorf("exit code %d: %s; the second was asked %v", code, stderr, second.asked)
	}
	first.responses["GET /v1/logs?lines=100"] = http.StatusServiceUnavailable
	if code, out, stderr := call(t, nil, "logs", "-a", first.address, "-a", second.address); code != exitOK ||
		out != "one\ntwo\n" {
		t.Errorf("after one that is not well: exit code %d: %s%s", code, out, stderr)
	}
}

func TestDebugSavesABundle(t *testing.T) {
	t.Parallel()
	p := newProcessPeer(t)
	path := filepath.Join(t.TempDir(), "bundle.tar.gz")
	if code, _, stderr := call(t, nil, "debug", path, "-a", p.address); code != exitOK ||
		!strings.Contains(stderr, "Saved "+path) {
		t.Fatalf("exit code %d: %s", code, stderr)
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v %v", err, info)
	}
	if content, err := os.ReadFile(path); err != nil || !bytes.Equal(content, p.responses["GET /v1/bundle"].([]byte)) {
		t.Errorf("%v, %d bytes", err, len(content))
	}
	if code, _, stderr := call(t, nil, "debug", path, "-a", p.address); code != exitUsage ||
		!strings.Contains(stderr, "--yes replaces it") {
		t.Errorf("over a file: exit code %d: %s", code, stderr)
	}
	if code, _, stderr := call(t, nil, "debug", path, "-y", "-a", p.address); code != exitOK {
		t.Errorf("with -y: exit code %d: %s", code, stderr)
	}
	if code, _, stderr := call(t, nil, "debug", filepath.Dir(path), "-y", "-a", p.address); code != exitFailed {
		t.Errorf("over a directory: exit code %d: %s", code, stderr)
	}
	if left, err := filepath.Glob(filepath.Join(filepath.Dir(filepath.Dir(path)), ".*")); err != nil || len(left) > 0 {
		t.Errorf("over a directory: %v is left, %v", left, err)
	}
	whole := p.responses["GET /v1/bundle"].([]byte)
	for name, bad := range map[string][]byte{"cut": whole[:len(whole)-9], "empty": {}, "no bundle": []byte("hello")} {
		p.responses["GET /v1/bundle"] = bad
		gone := filepath.Join(t.TempDir(), "bad.tar.gz")
		if code, _, stderr := call(t, nil, "debug", gone, "-a", p.address); code != exitFailed {
			t.Errorf("%s: exit code %d: %s", name, code, stderr)
		}
		if left, err := os.ReadDir(filepath.Dir(gone)); err != nil || len(left) > 0 {
			t.Errorf("%s: %v is left, %v", name, left, err)
		}
	}
}

// TestProgressOnlyOnTerminal: only a terminal is told how far a transfer is.
func TestProgressOnlyOnTerminal(t *testing.T) {
	t.Parallel()
	address := newProcessPeer(t).address
	_, _, stderr := callWith(t, output.Streams{ErrTerminal: true}, nil, "debug", filepath.Join(t.TempDir(), "b"), "-a",
		address)
	if !strings.Contains(stderr, "\r\x1b[KReceived 0.0 MiB") || !strings.Contains(stderr, "\r\x1b[KSaved ") {
		t.Errorf("a terminal sees %q", stderr)
	}
	_, _, stderr = call(t, nil, "debug", filepath.Join(t.TempDir(), "b"), "-a", address)
	if strings.ContainsAny(stderr, "\r\x1b") {
		t.Errorf("a file gets %q", stderr)
	}
}
