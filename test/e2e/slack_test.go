package e2e_test

import (
	"debug/buildinfo"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

func TestPeerRaisesTheTimerSlackOfAllThreadsUnlessOneIsSet(t *testing.T) {
	t.Parallel()
	if _, err := timerSlack(fmt.Sprint(os.Getppid())); err != nil {
		testutil.SkipMissing(t, "root on Linux, to read the timer slack of another process")
	}
	for name, test := range map[string]struct{ inherited, want string }{
		"the kernel's":   {"50000", "1000000"},
		"the operator's": {"200000", "200000"},
	} {
		t.Run(name, func(t *testing.T) {
			const script = `echo "$0" >/proc/$$/timerslack_ns && exec "$@"`
			c := newWorld(t).clusterWith(lab.ClusterConfig{Peers: 1, Configure: func(p *supervisor.PeerConfig) error {
				p.Wrap = []string{"sh", "-c", script, test.inherited}
				return nil
			}})
			process := fmt.Sprint("/proc/", c.Peers[0].PID())
			build, err := buildinfo.ReadFile(process + "/exe")
			must(t, err)
			if slices.Contains(build.Settings, debug.BuildSetting{Key: "CGO_ENABLED", Value: "1"}) {
				testutil.SkipMissing(t, "CGO_ENABLED=0")
			}
			threads, err := os.ReadDir(process + "/task")
			must(t, err)
			for _, thread := range threads {
				got, err := timerSlack(thread.Name())
				must(t, err)
				if got != test.want {
					t.Errorf("thread %s has a slack of %s ns, want %s", thread.Name(), got, test.want)
				}
			}
		})
	}
}

// timerSlack returns the timer slack of a thread in nanoseconds.
func timerSlack(thread string) (string, error) {
	text, err := os.ReadFile("/proc/" + thread + "/timerslack_ns")
	return strings.TrimSpace(string(text)), err
}
