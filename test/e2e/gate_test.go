package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// changeGate asks whether the next peer may be changed, with the jq program that scripts have copied from the manual
// of 0.4.0.
type changeGate struct {
	t             *testing.T
	command, path string
}

func newChangeGate(t *testing.T, voters int) changeGate {
	t.Helper()
	if _, err := exec.LookPath("jq"); err != nil {
		testutil.SkipMissing(t, "jq")
	}
	command := fmt.Sprintf(`lookupctl status -o json | jq -en 'input | .state == "healthy" and .tolerance >= %d `+
		`and all(.peers[]; .version != "")'`, voters/2)
	return changeGate{t: t, command: command, path: searchPath(t)}
}

// ask runs the command against one peer, and returns nil if it allows the next change.
func (g changeGate) ask(ctx context.Context, p *supervisor.Peer) error {
	cmd := exec.CommandContext(ctx, "sh", "-c", g.command)
	cmd.Env = append(os.Environ(), "PATH="+g.path, "LOOKUPD_ADDR="+p.HTTPAddress())
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", p.Name(), err, out)
	}
	return nil
}

func (g changeGate) mustRefuse(when string, peers ...*supervisor.Peer) {
	g.t.Helper()
	for _, p := range peers {
		if g.ask(within(g.t, patience), p) == nil {
			g.t.Fatalf("%s, the view of %s allows the next change", when, p.Name())
		}
	}
}

// await waits until the view of asked allows the next change. The changed peer must then be a voter that serves.
func (g changeGate) await(asked, changed *supervisor.Peer) {
	g.t.Helper()
	eventually(g.t, func(ctx context.Context) error { return g.ask(ctx, asked) })
	mustVote(g.t, asked, changed)
}

// mustVote fails the test unless the changed peer serves, and is a voter in the view of asked.
func mustVote(t *testing.T, asked, changed *supervisor.Peer) {
	t.Helper()
	var status struct{ Peers []struct{ Name, Role string } }
	ctx := within(t, patience)
	must(t, errors.Join(changed.Ready(ctx), asked.GetJSON(ctx, "/v1/status", &status)))
	for _, p := range status.Peers {
		if p.Name == changed.Name() && (p.Role == "voter" || p.Role == "leader") {
			return
		}
	}
	t.Fatalf("%s does not vote yet: %+v", changed.Name(), status.Peers)
}

// TestChangeGate upgrades a peer of the latest release, and then replaces it. It asks at once after each step, on the
// changed peer's host too. The peers that it asks run both releases.
func TestChangeGate(t *testing.T) {
	t.Parallel()
	for _, voters := range []int{3, 5} {
		t.Run(fmt.Sprint(voters, " voters"), func(t *testing.T) {
			t.Parallel()
			gate, old, w := newChangeGate(t, voters), releaseOf(t, lab.LatestRelease, "lookupd"), newWorld(t)
			c := w.NewCluster(supervisor.ClusterConfig{Path: w.install(old), Dir: w.dir, Ports: ports(t, voters)})
			w.startRelease(c)
			w.install(binaries.lookupd)
			first, second, third := c.Peers[0], c.Peers[1], c.Peers[2]
			gate.await(third, first)

			for _, p := range []*supervisor.Peer{first, second} {
				must(t, p.Stop(patience))
				gate.mustRefuse("after a stop", c.Peers...)
				must(t, p.Start())
				gate.await(third, p)
			}

			lead(t, second)
			retryCodes(t, "DELETE", second.URL("/v1/peers/"+first.Name()))
			gate.mustRefuse("right after a removal", c.Peers...)
			eventually(t, func(ctx context.Context) error {
				return exec.CommandContext(ctx, lookupctlPath(t), "status", "-a", second.HTTPAddress()).Run()
			})
			gate.mustRefuse("while a smaller cluster is healthy", c.Peers...)

			must(t, errors.Join(first.Kill(), os.RemoveAll(first.DataPath()), first.Start()))
			gate.mustRefuse("before the replacement has joined", first, second)
			gate.await(second, first)
		})
	}
}

// TestWaitVoters upgrades a peer of the latest release and replaces another, with the command of the manual.
func TestWaitVoters(t *testing.T) {
	t.Parallel()
	old, w := releaseOf(t, lab.LatestRelease, "lookupd"), newWorld(t)
	c := w.NewCluster(supervisor.ClusterConfig{Path: w.install(old), Dir: w.dir, Ports: ports(t, 3)})
	w.startRelease(c)
	w.install(binaries.lookupd)
	upgraded, replaced, unchanged := c.Peers[0], c.Peers[1], c.Peers[2]
	command := strings.TrimSpace(examplesOf(t, "docs/operations.md")[0].commands) + " -a "

	must(t, errors.Join(upgraded.Stop(patience), upgraded.Start()))
	w.mustShell(command + upgraded.HTTPAddress()) // This port is still closed at first.
	mustVote(t, unchanged, upgraded)

	lead(t, unchanged)
	retryCodes(t, "DELETE", unchanged.URL("/v1/peers/"+replaced.Name()))
	must(t, errors.Join(replaced.Kill(), os.RemoveAll(replaced.DataPath())))
	out, err := w.shell(within(t, patience), command+unchanged.HTTPAddress()+" --timeout=3s")
	if err == nil || !strings.Contains(out, "timed out after 3s") {
		t.Fatalf("without a replacement: %v\n%s", err, out)
	}

	must(t, replaced.Start())
	w.mustShell(command + unchanged.HTTPAddress())
	mustVote(t, unchanged, replaced)
}
