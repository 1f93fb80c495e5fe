package e2e_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// TestReleasedData starts today's build on the data directories of three stopped peers of each earlier release, once
// with all of them and once with one member down.
//
// It does not run in parallel, because the peers first dial their recorded ports. A cluster of another test that had
// one of those would report them as a foreign cluster.
func TestReleasedData(t *testing.T) {
	recordings, err := filepath.Glob("../released/testdata/*/backup.snap") // the first release has none, and another layout
	if err != nil || len(recordings) < 2 {
		t.Fatal(recordings, err)
	}
	// The two runs of a recording have one cluster ID, so they must not overlap either.
	for _, running := range []int{3, 2} {
		t.Run(fmt.Sprint(running, " of 3 peers"), func(t *testing.T) {
			for _, recording := range recordings {
				dir := filepath.Dir(recording)
				t.Run(filepath.Base(dir), func(t *testing.T) {
					t.Parallel()
					startOnRecording(t, dir, running)
				})
			}
		})
	}
}

// startOnRecording starts some peers of a recording. They must reach the newest format, respond as recorded and take
// writes. The others then catch up, and a new peer computes the same state.
func startOnRecording(t *testing.T, dir string, running int) {
	w := newWorld(t)
	unpack := exec.Command("tar", "xzf", filepath.Join(dir, "data.tgz"), "-C", w.dir)
	if output, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	c := w.NewCluster(supervisor.ClusterConfig{Path: binaries.lookupd, Dir: w.dir, Ports: ports(t, 3)})
	first := &supervisor.Cluster{Peers: c.Peers[:running]}
	must(t, first.Start(within(t, patience))) // startCluster needs the leader's name, which differs in one recording.
	must(t, lab.WaitFormat(t.Context(), fsm.NewestFormat, first.Peers...))
	for line := range strings.Lines(recordedFile(t, filepath.Base(dir), "answers.txt")) {
		path, want, _ := strings.Cut(strings.TrimSpace(line), " ")
		if path != "/topics" && path != "/channels?topic=lonely" && path != "/v1/addresses" {
			continue // The others name nsqds, which are gone.
		}
		for _, p := range first.Peers {
			if got := strings.TrimSpace(mustGet(t, p.URL(path))); got != want {
				t.Errorf("GET %s of %s: %s, and was %s", path, p.Name(), got, want)
			}
		}
	}
	sameState(t, c)
	for i, p := range first.Peers {
		mustPost(t, p.URL(fmt.Sprint("/topic/create?topic=new", i)))
	}
	eventually(t, func(ctx context.Context) error {
		status, body, err := supervisor.Get(ctx, c.Peers[0].URL("/v1/nsqds"))
		hasDrain := strings.Contains(string(body), `"draining":true`) ||
			strings.Contains(string(body), `"drained":true`)
		if err == nil && (status != 200 || !hasDrain) {
			err = fmt.Errorf("no nsqd is being drained: %d %s", status, body)
		}
		return err
	})
	for _, p := range c.Peers[running:] {
		w.start(p)
	}
	sameState(t, c)
	w.joinByReplay(t, c)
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
