package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// TestReleasedCommands: each command of an earlier version, and each of its flags, still exists.
func TestReleasedCommands(t *testing.T) {
	paths, err := filepath.Glob("../../test/released/testdata/*/commands.txt")
	if err != nil || len(paths) == 0 {
		t.Fatal(paths, err)
	}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		root := newRoot(streams{}, func(string) string { return "" })
		root.InitDefaultVersionFlag()
		root.InitDefaultHelpCmd()
		root.InitDefaultCompletionCmd()
		var command *cobra.Command
		for line := range strings.Lines(string(text)) {
			line = strings.TrimSpace(line)
			if flag, isFlag := strings.CutPrefix(line, "--"); isFlag {
				if command != nil && command.Flag(flag) == nil {
					t.Errorf("%s: %s --%s is gone", path, command.CommandPath(), flag)
				}
				continue
			}
			found, rest, err := root.Find(strings.Fields(line)[1:])
			if command = found; err != nil || len(rest) > 0 {
				t.Errorf("%s: %s is gone", path, line)
				command = nil // its flags are gone with it
				continue
			}
			command.InitDefaultHelpFlag()
		}
	}
}

// TestReleasedMigrationFile: a migration that an earlier release began can go on, or back.
func TestReleasedMigrationFile(t *testing.T) {
	recorded, err := filepath.Glob("../../test/released/testdata/*/migration.json")
	if err != nil || len(recorded) == 0 {
		t.Fatal(recorded, err)
	}
	for _, path := range recorded {
		before, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		m := migrator{options: &options{}, file: path}
		if err := m.load(); err != nil {
			t.Fatal(err)
		}
		if len(m.From) == 0 || len(m.FromTCP) == 0 || len(m.To) == 0 || len(m.NSQDs) == 0 {
			t.Errorf("%s was read as %+v", path, m.migration)
		}
		m.file = filepath.Join(t.TempDir(), "migration.json")
		if err := m.save(); err != nil {
			t.Fatal(err)
		}
		if after, err := os.ReadFile(m.file); err != nil || string(after) != string(before) {
			t.Errorf("%s is written as %s, and was %s: %v", path, after, before, err)
		}
	}
}

// A peer of c8ce488 lacks some routes, and silently ignores parameters that it does not know.
func TestOldPeerIsReportedAsTooOld(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, ok := map[string]string{
			"/lookup":      `{"channels":[],"producers":[]}`,
			"/v1/nsqds":    `{"nsqds":[]}`,
			"/v1/topics":   `{"topics":[{"name":"t","producers":2}]}`,
			"/v1/topics/t": `{"name":"t","channels":[],"producers":[]}`,
		}[r.URL.Path]
		if !ok {
			w.WriteHeader(http.StatusNotFound)
			body = `{"code":"NOT_FOUND","message":"there is no such route"}`
		}
		_, _ = io.WriteString(w, body)
	}))
	defer server.Close()
	for _, args := range []string{
		"topics --without n1", "lookup t --network outside", "why t", "events",
		"nsqd address", "nsqd address n1:4150 outside h",
	} {
		code, out, stderr := call(t, nil, append(strings.Fields(args), "-a", server.URL)...)
		if code != exitFailed || out != "" || !strings.Contains(stderr, "is too old") {
			t.Errorf("%s: exit code %d: %s%s", args, code, out, stderr)
		}
	}
}
