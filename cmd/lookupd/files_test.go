package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/metrics"
	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

// TestFilesThatCannotBeLoadedAgain: a check and a metric tell of each until it is right, also
// after a restart, which such files do not prevent.
func TestFilesThatCannotBeLoadedAgain(t *testing.T) {
	dir := t.TempDir()
	authority := secretstest.NewAuthority(t)
	peer := secretstest.Write(t, dir, authority.Issue(t), secretstest.PEM(authority))
	server := secretstest.WriteServer(t, dir, authority.Issue(t, secretstest.Host()))
	files := map[string]string{ // by setting, the one that is spoilt
		"peer-tls-cert": peer.Certificate, "http-tls-cert": server.Key,
		"gossip-key-file":  secretstest.WriteGossipKeys(t, dir, secretstest.GossipKey()),
		"admin-token-file": filepath.Join(dir, "admin"), "lookup-token-file": filepath.Join(dir, "lookup"), "write-token-file": filepath.Join(dir, "write"),
	}
	args := []string{
		"-peer-tls-cert=" + peer.Certificate, "-peer-tls-key=" + peer.Key, "-peer-tls-root-ca-file=" + peer.Authorities,
		"-http-tls-cert=" + server.Certificate, "-http-tls-key=" + server.Key, "-gossip-key-file=" + files["gossip-key-file"],
	}
	for _, name := range []string{"admin", "lookup", "write"} {
		secretstest.Replace(t, filepath.Join(dir, name), []byte("0123456789abcdef\n"))
		args = append(args, fmt.Sprintf("-%s-token-file=%s", name, filepath.Join(dir, name)))
	}
	good := map[string][]byte{}
	for _, path := range files {
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		good[path] = content
	}
	start := func() *daemon {
		d, err := startDaemon(t, loopbackOptions(t, dir+"/data", args...))
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	// tells waits until the check and the metrics tell of all files, or of none.
	tells := func(d *daemon, bad bool) {
		t.Helper()
		eventually(t, func() error {
			check := healthyCheck(t, d)
			answer, err := getAnyhow(d, "/metrics")
			if err != nil {
				return err
			}
			defer answer.Body.Close()
			scrape, err := io.ReadAll(answer.Body)
			if err != nil {
				return err
			}
			for setting, path := range files {
				found := false
				for _, f := range check.Findings {
					found = found || f.Rule == "files" && f.Level == httpapi.LevelCrit && strings.Contains(f.What, "solo cannot load -"+setting+":") && strings.Contains(f.What, path)
				}
				if series := fmt.Sprintf("lookupd_file_errors{setting=%q} %g\n", setting, metrics.Bool(bad)); found != bad || !strings.Contains(string(scrape), series) {
					return fmt.Errorf("%s: found %v, want %v and %s in %+v", setting, found, bad, series, check.Findings)
				}
			}
			return nil
		})
	}
	d := start()
	tells(d, false)
	for _, path := range files {
		secretstest.Replace(t, path, []byte("garbage"))
	}
	tells(d, true)
	if err := d.stop(); err != nil {
		t.Fatal(err)
	}
	d = start()
	ready := func(want int) {
		t.Helper()
		if _, status := ask(t, d, "/readyz"); status != want {
			t.Errorf("/readyz: %d, want %d", status, want)
		}
	}
	defer func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	}()
	tells(d, true)
	ready(http.StatusServiceUnavailable)
	for path, content := range good {
		secretstest.Replace(t, path, content)
	}
	tells(d, false)
	ready(http.StatusOK)
}
