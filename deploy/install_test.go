package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// documented returns the first commands after a text in a document.
func documented(t *testing.T, path, after string) string {
	t.Helper()
	_, text, _ := strings.Cut(read(t, path), after)
	script, found := strings.CutPrefix(fence.FindString(text), "```sh\n")
	if !found {
		t.Fatalf("%s has no commands after %q", path, after)
	}
	return strings.TrimSuffix(script, "```")
}

// The commands that install the tar.gz work on a stock Debian, which lacks /etc/sysusers.d.
func TestInstallFromTheArchive(t *testing.T) {
	tool(t, "systemd-sysusers")
	root, archive := t.TempDir(), t.TempDir()
	for _, dir := range []string{"usr/bin", "etc/default", "etc/systemd/system"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for name, from := range map[string]string{"bin": bin, "systemd": "systemd"} {
		if err := os.CopyFS(filepath.Join(archive, name), os.DirFS(from)); err != nil {
			t.Fatal(err)
		}
	}
	script := documented(t, "../docs/install-other.md", "From the tar.gz")
	script = strings.NewReplacer(" /", " "+root+"/", "systemd-sysusers ", "systemd-sysusers --root="+root+" ", "systemctl ", ": ").Replace(script)
	cmd := exec.Command("sh", "-euc", script)
	cmd.Dir = archive
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for path, want := range map[string]string{
		"etc/passwd": "lookupd:x:", "etc/group": "lookupd:x:", "etc/systemd/system/lookupd.service": "User=lookupd", "etc/default/lookupd": "LOOKUPD_JOIN",
	} {
		if !strings.Contains(read(t, filepath.Join(root, path)), want) {
			t.Errorf("%s lacks %s", path, want)
		}
	}
	if out, err := run(t, "", filepath.Join(root, "usr/bin/lookupd"), "-version"); err != nil {
		t.Error(err, out)
	}
}

// TestExampleConfigIsValid loads docs/lookupd.toml with real secrets, including the settings that are commented out.
func TestExampleConfigIsValid(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "secrets")
	if out, err := run(t, "", filepath.Join(bin, "lookupctl"), "secrets", "init", dir); err != nil {
		t.Fatal(err, out)
	}
	example := regexp.MustCompile(`(?m)^# (\w+ = )`).ReplaceAllString(read(t, "../docs/lookupd.toml"), "$1")
	example = strings.NewReplacer("/etc/lookupd", dir, "/var/lib/lookupd", t.TempDir()).Replace(example)
	for name, text := range map[string]string{"lookupd.toml": example, "admin.token": adminToken} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const anyPort = "127.0.0.1:0" // The check binds the ports.
	out, err := run(t, dir, filepath.Join(bin, "lookupd"), "-config=lookupd.toml", "-check-config",
		"-tcp-address", anyPort, "-http-address", anyPort, "-peer-address", anyPort, "-gossip-address", anyPort)
	if err != nil || strings.Contains(out, "outdated") {
		t.Errorf("%v\n%s", err, out)
	}
}
