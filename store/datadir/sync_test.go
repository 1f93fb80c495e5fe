package datadir_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/datadir"
)

// TestNamesAreSynced: a file whose directory is not synced after it got its name can be
// gone after a power cut. strace shows what a process, which runs this test again, syncs.
func TestNamesAreSynced(t *testing.T) {
	const inside = "LOOKUPD_TEST_SYNCED"
	if path := os.Getenv(inside); path != "" {
		d := openDir(t, path)
		_, l := mustStart(t, d)
		fill(t, l, 1, 1, 100)
		must(t, d.SaveAddresses(map[registry.NodeID]datadir.PeerAddress{"b-00000002": {Peer: "b:4162"}}))
		addSnapshot(t, d, 1, 50)
		_, err := datadir.Reset(path + "/to-reset")
		must(t, err)
		must(t, datadir.PutBack(path+"/was-reset/before-reset-1"))
		return
	}
	strace, err := exec.LookPath("strace")
	if err != nil {
		testutil.SkipMissing(t, "strace")
	}
	base, err := filepath.EvalSymlinks(t.TempDir()) // strace shows the resolved path of a descriptor.
	must(t, err)
	path, calls := base+"/data", base+"/calls"
	putFiles(t, path+"/to-reset", peerFiles...)
	putFiles(t, path+"/was-reset/before-reset-1", peerFiles...)
	child := exec.CommandContext(t.Context(), strace, "-f", "-qq", "-y", "-s", "4096", "-e", "signal=none",
		"-e", "trace=?rename,renameat,renameat2,?mkdir,mkdirat,fsync", "-o", calls, os.Args[0], "-test.run", "^"+t.Name()+"$")
	child.Env = append(os.Environ(), inside+"="+path)
	out, err := child.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	text, err := os.ReadFile(calls)
	must(t, err)
	last := regexp.MustCompile(`"([^"]+)"[^"]*$`) // of a call's paths
	lines, names := strings.Split(datadir.Unpin(string(text), path), "\n"), map[string]bool{}
	for i, line := range lines {
		if !strings.Contains(line, "rename") && !strings.Contains(line, "mkdir") || strings.Contains(line, " = -1 ") {
			continue
		}
		name := last.FindStringSubmatch(line)
		if name == nil || !strings.HasPrefix(name[1], path+"/") || strings.HasSuffix(name[1], ".tmp") {
			continue
		}
		names[filepath.Base(name[1])] = true
		if !strings.Contains(strings.Join(lines[i:], "\n"), "<"+filepath.Dir(name[1])+">)") {
			t.Errorf("%s is not synced after\n%s", filepath.Dir(name[1]), line)
		}
	}
	for _, name := range []string{"node.json", "peers.json", "raft", "snapshots", "checksum"} {
		if !names[name] {
			t.Errorf("%s got no name", name)
		}
	}
}
