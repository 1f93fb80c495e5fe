package main

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"
)

func TestLocalChecksFindThePeerByItsDataDirectory(t *testing.T) {
	t.Parallel()
	readyz := func(status int) string { return peer(t, status, map[string]any{"/readyz?exclude=quorum": ""}) }
	ready, notReady, data := readyz(http.StatusOK), readyz(http.StatusServiceUnavailable), t.TempDir()
	if err := os.Mkdir(filepath.Join(data, "state"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(data, "state", "http-address"), []byte(ready+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]struct {
		variable string
		args     []string
		want     int
	}{
		"check":             {args: []string{"check", "--local"}},
		"status":            {args: []string{"status", "--local"}},
		"-a wins":           {args: []string{"status", "--local", "-a", notReady}, want: exitUnhealthy},
		"LOOKUPD_ADDR wins": {args: []string{"status", "--local"}, variable: notReady, want: exitUnhealthy},
	} {
		env := map[string]string{"LOOKUPD_DATA_PATH": data, "LOOKUPD_ADDR": test.variable}
		if code, out, stderr := call(t, env, test.args...); code != test.want {
			t.Errorf("%s: exit code %d, want %d\n%s%s", name, code, test.want, out, stderr)
		}
	}
}
