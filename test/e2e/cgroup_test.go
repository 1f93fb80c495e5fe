package e2e_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// A kernel has its memory controller in only one version of cgroups, so the peer gets plain files in their place.
func TestCollectorFollowsTheCgroupUnlessGOMEMLIMITIsSet(t *testing.T) {
	t.Parallel()
	if exec.Command("unshare", "--mount", "true").Run() != nil {
		testutil.SkipMissing(t, "root, for a mount namespace")
	}
	for name, test := range map[string]struct {
		cgroup, filesystem, file, explicit string
		want                               float64
	}{
		"version 1":  {"4:memory:/", "cgroup cgroup rw,memory", "memory.limit_in_bytes", "", 48 << 20},
		"version 2":  {"0::/", "cgroup2 cgroup2 rw", "memory.max", "", 48 << 20},
		"GOMEMLIMIT": {"0::/", "cgroup2 cgroup2 rw", "memory.max", "60MiB", 60 << 20},
		"off":        {"0::/", "cgroup2 cgroup2 rw", "memory.max", "off", 1 << 63},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for file, line := range map[string]string{
				"cgroup": test.cgroup, "mountinfo": "2 1 0:1 / " + dir + " rw - " + test.filesystem,
				test.file: "67108864",
			} {
				must(t, os.WriteFile(filepath.Join(dir, file), []byte(line+"\n"), 0o600))
			}
			const script = `for f in cgroup mountinfo; do mount --bind "$0/$f" /proc/$$/$f || exit; done; exec "$@"`
			c := newWorld(t).clusterWith(lab.ClusterConfig{Peers: 1, Configure: func(p *supervisor.PeerConfig) error {
				p.Wrap = []string{"unshare", "--mount", "sh", "-c", script, dir}
				p.Env = []string{"GOMEMLIMIT=" + test.explicit}
				return nil
			}})
			if got := metric(t, c.Peers[0], "go_gc_gomemlimit_bytes"); got != test.want {
				t.Errorf("the collector's limit is %v, want %v", got, test.want)
			}
		})
	}
}
