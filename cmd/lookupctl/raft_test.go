package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/registry"
)

func TestRaftLogShortensEntriesOnlyInPlainText(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	stoppedPeer(t, dir, registry.CreateTopic{Topic: strings.Repeat("t", registry.MaxNameLength)})
	for format, shortened := range map[string]bool{"plain": true, "wide": false, "json": false} {
		args := []string{"raft", "log", dir}
		if format != "plain" {
			args = append(args, "-o", format)
		}
		if code, out, stderr := call(t, nil, args...); code != exitOK || strings.Contains(out, "...") != shortened {
			t.Errorf("%s: exit code %d, want long entries shortened: %t\n%s%s", format, code, shortened, out, stderr)
		}
	}
}
