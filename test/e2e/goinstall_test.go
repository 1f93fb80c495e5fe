package e2e_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// TestGoInstall: what 'go install' makes of the repository, without a checkout or a build tag, is
// a cluster that outlives its leader and has the metrics of all libraries.
func TestGoInstall(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	dir, repository := t.TempDir(), t.TempDir()
	run := func(in string, command ...string) string {
		t.Helper()
		cmd := exec.CommandContext(within(t, 10*patience), command[0], command[1:]...)
		cmd.Dir = in
		cmd.Env = append(os.Environ(), "GOBIN="+dir, "GOWORK=off", "GOPRIVATE=github.com/lookupd",
			"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+repository+".insteadOf", "GIT_CONFIG_VALUE_0=https://github.com/lookupd/lookupd",
			// The same sources are the same commit, which Go keeps in its cache.
			"GIT_AUTHOR_DATE=2020-01-01T00:00:00Z", "GIT_COMMITTER_DATE=2020-01-01T00:00:00Z",
			"GIT_AUTHOR_NAME=t", "GIT_AUTHOR_EMAIL=t", "GIT_COMMITTER_NAME=t", "GIT_COMMITTER_EMAIL=t")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	run("../..", "sh", "-ec", `git ls-files -co --exclude-standard -z | tar -c --null --ignore-failed-read -T - | tar -x -C "$1"`, "sh", repository)
	run(repository, "sh", "-ec", "git init -q && git add -A && git commit -q -m all")
	commit := run(repository, "git", "rev-parse", "HEAD")

	const module = "github.com/lookupd/lookupd"
	run(dir, "go", "install", module+"/cmd/lookupd@"+commit, module+"/cmd/lookupctl@"+commit)
	if got, want := run(dir, "./lookupctl", "--version"), "+"+commit[:7]; !strings.Contains(got, want) {
		t.Errorf("lookupctl --version: %s, want %s", got, want)
	}
	run(dir, "go", "mod", "init", "example.org/consumer")
	run(dir, "go", "get", module+"/discovery/examples/consumer@"+commit)
	run(dir, "go", "build", module+"/discovery/examples/consumer")

	c := w.NewCluster(supervisor.ClusterConfig{Path: filepath.Join(dir, "lookupd"), Dir: w.dir, Ports: ports(t, 3)})
	w.startCluster(c)
	n := w.nsqd("nsqd", c.TCPAddresses()...)
	n.publish(t, topicName(0), "x")
	if err := leader(t, c).Kill(); err != nil {
		t.Fatal(err)
	}
	n.publish(t, topicName(1), "x")
	for _, p := range c.Running() {
		eventually(t, func(ctx context.Context) error { return allRegistered(ctx, p, n, 2) })
		_, metrics := do(t, "GET", p.URL("/metrics"), "", "")
		for _, name := range []string{"lookupd_topics 2", "raft_state_", "raft_boltdb_", "memberlist_"} {
			if !strings.Contains(metrics, "\n"+name) {
				t.Errorf("%s: /metrics has no %s", p.Name(), name)
			}
		}
	}
}
