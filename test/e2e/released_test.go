package e2e_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// TestReleasedData starts three peers on the data directories of three peers of an earlier
// release. They answer as those did, take changes, and agree.
//
// It does not run in parallel, because the peers first dial their recorded ports. A cluster of another test that had
// one of those would report them as a foreign cluster.
func TestReleasedData(t *testing.T) {
	recordings, err := filepath.Glob("../released/testdata/*/backup.snap") // the first release has none, and another layout
	if err != nil || len(recordings) < 2 {
		t.Fatal(recordings, err)
	}
	for _, recording := range recordings {
		dir := filepath.Dir(recording)
		t.Run(filepath.Base(dir), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			if output, err := exec.Command("tar", "xzf", filepath.Join(dir, "data.tgz"), "-C", w.dir).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, output)
			}
			answers, err := os.ReadFile(filepath.Join(dir, "answers.txt"))
			if err != nil {
				t.Fatal(err)
			}
			c := w.NewCluster(supervisor.ClusterConfig{Path: binaries.lookupd, Dir: w.dir, Ports: ports(t, 3)})
			if err := c.Start(within(t, patience)); err != nil {
				t.Fatal(err)
			}
			for line := range strings.Lines(string(answers)) {
				path, want, _ := strings.Cut(strings.TrimSpace(line), " ")
				if path != "/topics" && path != "/channels?topic=lonely" && path != "/v1/addresses" { // the others name nsqds, which are gone
					continue
				}
				for _, p := range c.Peers {
					if got := strings.TrimSpace(mustGet(t, p.URL(path))); got != want {
						t.Errorf("GET %s of %s: %s, and was %s", path, p.Name(), got, want)
					}
				}
			}
			sameState(t, c)
			for i, p := range c.Peers {
				mustPost(t, p.URL(fmt.Sprint("/topic/create?topic=new", i)))
			}
			eventually(t, func(ctx context.Context) error { // the drained nsqd
				status, answer, err := supervisor.Get(ctx, c.Peers[0].URL("/v1/nsqds"))
				if err == nil && (status != 200 || !strings.Contains(string(answer), `"draining":true`) && !strings.Contains(string(answer), `"drained":true`)) {
					err = fmt.Errorf("no nsqd is being drained: %d %s", status, answer)
				}
				return err
			})
			sameState(t, c)
		})
	}
}

// TestRecord: what 'make record' writes is whole. The recorder gives up at the first
// refused request, so the test does not run in parallel.
func TestRecord(t *testing.T) {
	dir := t.TempDir()
	recorder := lab.MustBuild(t, lab.Program{Name: "record", Module: "test", Package: "./released/record"})
	record := exec.Command(recorder, filepath.Dir(lookupctlPath(t)), dir)
	record.Dir = ".."
	if output, err := record.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	for _, name := range []string{"answers.txt", "backup.snap", "commands.txt", "config.toml", "data.tgz", "flags.txt", "migration.json", "routes.txt", "secrets.tgz"} {
		if file, err := os.Stat(filepath.Join(dir, name)); err != nil || file.Size() == 0 {
			t.Errorf("%s: %v", name, err)
		}
	}
	// The recorder finds the commands in the help. These are from its first group, a nested list and its last group.
	commands, err := os.ReadFile(filepath.Join(dir, "commands.txt"))
	must(t, err)
	for _, command := range []string{"check", "topic create", "version"} {
		if !strings.Contains(string(commands), "\nlookupctl "+command+"\n") {
			t.Errorf("commands.txt lacks 'lookupctl %s'", command)
		}
	}
}
