package deploy_test

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/text"
)

// daemonFlags are those that `lookupd -help-all` lists.
func daemonFlags(t *testing.T) []string {
	t.Helper()
	out, err := run(t, "", filepath.Join(bin, "lookupd"), "-help-all")
	if err != nil {
		t.Fatal(err, out)
	}
	var flags []string
	for _, m := range regexp.MustCompile(`(?m)^  -([a-z][a-z-]*)`).FindAllStringSubmatch(out, -1) {
		flags = append(flags, m[1])
	}
	if len(flags) < 30 {
		t.Fatalf("lookupd -help-all lists %d flags: %s", len(flags), out)
	}
	return flags
}

// TestUnitVariablesAreSettings catches a misspelled or removed setting in the unit and its environment file.
func TestUnitVariablesAreSettings(t *testing.T) {
	flags := daemonFlags(t)
	for _, path := range []string{"systemd/lookupd.service", "systemd/lookupd.default"} {
		for _, m := range regexp.MustCompile(`LOOKUPD_([A-Z_]+)\b`).FindAllStringSubmatch(read(t, path), -1) {
			if name := strings.ToLower(strings.ReplaceAll(m[1], "_", "-")); !slices.Contains(flags, name) {
				t.Errorf("%s: %s belongs to no flag", path, m[0])
			}
		}
	}
}

func TestSystemdTakesTheUnits(t *testing.T) {
	analyze := tool(t, "systemd-analyze")
	dir := t.TempDir()
	path := filepath.Join(dir, "lookupd.service")
	for _, name := range []string{"lookupd.service", "lookupd-backup.service", "lookupd-backup.timer"} {
		// verify wants the program to be there.
		unit := strings.Replace(read(t, "systemd/"+name), "ExecStart=/usr/bin/lookupd", "ExecStart="+filepath.Join(bin, "lookupd"), 1)
		if err := os.WriteFile(filepath.Join(dir, name), []byte(unit), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := run(t, "", analyze, "verify", path, filepath.Join(dir, "lookupd-backup.timer")); err != nil || out != "" {
		t.Errorf("verify: %v\n%s", err, out)
	}
	// Tenths of what systemd calls the exposure; below 2.0 is its best word.
	if out, err := run(t, "", analyze, "security", "--offline=true", "--no-pager", "--threshold=19", path); err != nil {
		t.Errorf("security: %v\n%s", err, out)
	}
}

// The backup's command works today, and in a week, when its file is there.
func TestBackupUnit(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	peer := startCluster(ctx, t).Peers[0]
	_, command, _ := strings.Cut(read(t, "systemd/lookupd-backup.service"), "ExecStart=/bin/sh -c '")
	command, _, found := strings.Cut(command, "'\n")
	if !found {
		t.Fatal("the unit has another command")
	}
	dir := t.TempDir()
	command = strings.NewReplacer("$$", "$", "%%", "%", "/var/lib/lookupd-backup", text.Quote(dir)).Replace(command)
	t.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH"))
	t.Setenv("LOOKUPD_ADDR", peer.HTTPAddress())
	for range 2 {
		if out, err := run(t, "", "sh", "-c", command); err != nil {
			t.Fatal(err, out)
		}
	}
	files, err := filepath.Glob(dir + "/day-[1-7]")
	if err != nil || len(files) == 0 {
		t.Fatalf("%v, %v", files, err)
	}
	if out, err := run(t, "", "lookupctl", "snapshot", "inspect", files[0]); err != nil {
		t.Error(err, out)
	}
	if strings.Contains(fetch(ctx, t, peer, "/metrics"), "\nlookupd_backup_timestamp_seconds 0\n") {
		t.Error("the metric does not tell")
	}
}
