package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
)

// TestValidateRunsLookupd: a lookupd that only tells how it was started is enough
// here; the real one is asked in e2e.
func TestValidateRunsLookupd(t *testing.T) {
	dir := t.TempDir()
	script := "#!/bin/sh\necho \"lookupd: $*, " +
		"expect=$LOOKUPD_BOOTSTRAP_EXPECT\" >&2\ncase \"$3\" in *bad*) exit 2;; esac\n"
	if err := testutil.WriteProgram(filepath.Join(dir, "lookupd"), []byte(script)); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("LOOKUPD_BOOTSTRAP_EXPECT", "3")
	code, out, stderr := call(t, nil, "config", "validate", "good.toml", "-insecure")
	if code != exitOK || out != "good.toml is valid.\n" ||
		stderr != "lookupd: -check-config -config good.toml --insecure, expect=\n" {
		t.Errorf("exit code %d: %q %q", code, out, stderr)
	}
	if code, out, stderr := call(t, nil, "config", "validate", "bad.toml"); code != exitFailed || out != "" ||
		!strings.Contains(stderr, "bad.toml") {
		t.Errorf("exit code %d: %q %q", code, out, stderr)
	}
	t.Setenv("PATH", t.TempDir())
	if code, _, stderr := call(t, nil, "config", "validate", "good.toml"); code != exitFailed ||
		!strings.Contains(stderr, "neither next to lookupctl nor on PATH") {
		t.Errorf("exit code %d: %q", code, stderr)
	}
}
