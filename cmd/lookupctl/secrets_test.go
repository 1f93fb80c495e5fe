package main

import (
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/secrets"
)

func TestSecretsInit(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "s")
	code, out, stderr := call(t, nil, "secrets", "init", dir, "-cluster=prod")
	if code != exitOK || !strings.Contains(stderr, "all files but ca-key.pem") {
		t.Fatalf("exit code %d: %s", code, stderr)
	}
	if out != "-secrets-dir="+dir+"\n" {
		t.Errorf("it prints %q", out)
	}
	c, err := secrets.Files{
		Certificate: dir + "/peer.pem", Key: dir + "/peer-key.pem", Authorities: dir + "/ca.pem",
	}.Load(time.Now())
	if err != nil || c.Name().Cluster != "prod" {
		t.Errorf("%v of %q", err, out)
	}
	if _, err := secrets.LoadGossipKeys(dir + "/gossip.key"); err != nil {
		t.Error(err)
	}
	if code, out, stderr := call(t, nil, "secrets", "renew", dir); code != exitOK ||
		!strings.Contains(out, "Renewed peer.pem in "+dir) {
		t.Errorf("renew: exit code %d: %s%s", code, out, stderr)
	}
	before := contentsOf(t, dir)
	for _, text := range before {
		for line := range strings.Lines(text) {
			if line = strings.TrimSpace(line); len(line) > 30 && strings.Contains(out+stderr, line) {
				t.Errorf("a secret is printed: %s", line)
			}
		}
	}
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"secrets", "init", dir}, exitFailed, "holds secrets already"},
		{[]string{"secrets", "init", dir, "--if-absent"}, exitOK, "nothing was changed"},
		{[]string{"secrets", "init", dir + "2", "--cluster=A"}, exitUsage, "--cluster"},
		{
			[]string{"secrets", "init", dir + "2", "--http=host1,host2:4161"},
			exitUsage,
			`--http: "host2:4161" is neither`,
		},
		{[]string{"secrets", "init"}, exitUsage, "usage: lookupctl secrets init DIR"},
		{[]string{"secrets", "ini", dir}, exitUsage, "did you mean init?"},
	} {
		if code, out, stderr := call(t, nil, c.args...); code != c.code || out != "" ||
			!strings.Contains(stderr, c.want) {
			t.Errorf("%v: exit code %d, %q, %q; want %d, %q", c.args, code, out, stderr, c.code, c.want)
		}
	}
	if after := contentsOf(t, dir); !slices.Equal(after, before) {
		t.Error("files were changed")
	}
}

// TestSecretsInitRejectsIncompleteDirectory: after an init that was cut off, peers would
// fail for want of a file, again and again, if this one succeeded.
func TestSecretsInitRejectsIncompleteDirectory(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "s")
	ifAbsent := func(code int, want string, options ...string) {
		t.Helper()
		got, _, stderr := call(t, nil, append([]string{"secrets", "init", dir, "--if-absent"}, options...)...)
		if got != code || !strings.Contains(stderr, want) {
			t.Errorf("exit code %d, want %d: %s", got, code, stderr)
		}
	}
	ifAbsent(exitOK, "Created ")
	ifAbsent(exitFailed, "missing http.pem and http-key.pem", "--http=host1")
	if err := os.Remove(filepath.Join(dir, secrets.AuthorityKeyFile)); err != nil { // it belongs into a safe
		t.Fatal(err)
	}
	ifAbsent(exitOK, "nothing was changed")
	if err := os.Remove(filepath.Join(dir, secrets.KeyFile)); err != nil {
		t.Fatal(err)
	}
	ifAbsent(exitFailed, "missing peer-key.pem")
	if err := os.WriteFile(filepath.Join(dir, secrets.KeyFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	ifAbsent(exitFailed, "missing peer-key.pem")
}

func TestSecretsInitForHTTP(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "s")
	code, out, stderr := call(t, nil, "secrets", "init", dir, "--http=host1,10.0.0.1", "--http", "host2,127.0.0.1")
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if code != exitOK || len(lines) != 2 || !strings.Contains(stderr, "--ca-file") {
		t.Fatalf("exit code %d: %q, %s", code, out, stderr)
	}
	if want := "-http-tls-cert=" + dir + "/http.pem -http-tls-key=" + dir + "/http-key.pem"; lines[1] != want {
		t.Errorf("%q, want %q", lines[1], want)
	}
	c, err := secrets.ServerFiles{Certificate: dir + "/http.pem", Key: dir + "/http-key.pem"}.Load(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	leaf := c.Own().Leaf
	if got := fmt.Sprint(leaf.DNSNames, leaf.IPAddresses); got != "[host1 host2 localhost] [10.0.0.1 127.0.0.1 ::1]" {
		t.Error(got)
	}
}

func TestSecretsInitAddsHTTPSToExistingSecrets(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "s")
	if code, _, stderr := call(t, nil, "secrets", "init", dir, "--cluster=prod"); code != exitOK {
		t.Fatal(stderr)
	}
	before := contentsOf(t, dir)
	code, out, stderr := call(t, nil, "secrets", "init", dir, "--http=host1")
	want := "-http-tls-cert=" + dir + "/http.pem -http-tls-key=" + dir + "/http-key.pem\n"
	if code != exitOK || out != want {
		t.Fatalf("exit code %d: %q, %s", code, out, stderr)
	}
	after := contentsOf(t, dir)
	for _, content := range before {
		if !slices.Contains(after, content) {
			t.Error("an existing file has changed")
		}
	}
	c, err := secrets.ServerFiles{Certificate: dir + "/http.pem", Key: dir + "/http-key.pem"}.Load(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(strings.Join(before, "")))
	if _, err := c.Own().Leaf.Verify(x509.VerifyOptions{DNSName: "host1", Roots: roots}); err != nil {
		t.Error(err)
	}

	code, _, stderr = call(t, nil, "secrets", "init", dir, "--http=host2")
	if code != exitFailed || !strings.Contains(stderr, "remove http.pem") || !slices.Equal(contentsOf(t, dir), after) {
		t.Errorf("with an HTTPS certificate: exit code %d: %s", code, stderr)
	}
	if err := os.Remove(filepath.Join(dir, secrets.AuthorityKeyFile)); err != nil {
		t.Fatal(err)
	}
	code, _, stderr = call(t, nil, "secrets", "init", dir, "--http=host2")
	if !strings.Contains(stderr, "peer's copy") {
		t.Errorf("without the CA's key: exit code %d: %s", code, stderr)
	}
}

func contentsOf(t *testing.T, dir string) (all []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		text, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, string(text))
	}
	return all
}
