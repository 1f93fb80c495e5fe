package e2e_test

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// installSettings returns the variables that docs/install.md gives to every peer, for these hosts and new secrets.
func (w *world) installSettings(t *testing.T, hosts []*lab.Host) []string {
	t.Helper()
	dir := filepath.Join(w.dir, "secrets")
	must(t, secrets.Create(dir, secrets.DefaultCluster, secrets.Hosts{}, time.Now()))
	blocks := examplesOf(t, "docs/install.md")
	at := slices.IndexFunc(blocks, func(e example) bool { return strings.Contains(e.commands, "LOOKUPD_JOIN=") })
	if at < 0 {
		t.Fatal("docs/install.md does not set LOOKUPD_JOIN")
	}
	replacements := []string{"/etc/lookupd", dir}
	for _, h := range hosts {
		replacements = append(replacements, h.Name, h.Client)
	}
	return strings.Fields(strings.NewReplacer(replacements...).Replace(blocks[at].commands))
}

// peerWithoutFlags starts a lookupd on a host and in a working directory, with only these variables as settings.
func (w *world) peerWithoutFlags(h *lab.Host, dir string, env ...string) *supervisor.Process {
	w.t.Helper()
	p := w.NewProcess(supervisor.Spec{
		Name: h.Name, Path: binaries.lookupd, Wrap: h.Wrap(), Dir: dir, Env: env,
		Log: filepath.Join(w.dir, h.Name+".log"),
		Ready: func(ctx context.Context) error {
			return supervisor.WantOK(ctx, "http://"+h.Client+":4161/readyz")
		},
	})
	must(w.t, p.Start())
	return p
}

// TestDefaultPeerKeepsItsRegistryWhenItGrowsToThree follows "Grow from one peer to three" in docs/peers.md.
func TestDefaultPeerKeepsItsRegistryWhenItGrowsToThree(t *testing.T) {
	t.Parallel()
	lookupctlPath(t)
	inOwnNetwork(t, func(t *testing.T, n *network) {
		w := newWorld(t)
		hosts := []*lab.Host{n.host("host1"), n.host("host2"), n.host("host3")}
		settings := w.installSettings(t, hosts)
		// The hosts share one host name, which leads to none of them.
		settingsOf := func(h *lab.Host) []string {
			return append([]string{"LOOKUPD_NODE_NAME=" + h.Name, "LOOKUPD_BROADCAST_ADDRESS=" + h.Client}, settings...)
		}
		first, firstDir := hosts[0], t.TempDir()
		single := w.peerWithoutFlags(first, firstDir, "LOOKUPD_NODE_NAME="+first.Name)
		must(t, single.WaitReady(within(t, patience)))
		// No nsqd has this channel, so only the first peer's data can bring it to the others.
		mustPost(t, "http://"+first.Client+":4161/channel/create?topic=orders&channel=billing")

		must(t, single.Stop(patience))
		restarted := w.peerWithoutFlags(first, firstDir, settingsOf(first)...)
		must(t, restarted.WaitReady(within(t, patience)))
		if out := w.mustShell("lookupctl status -a " + first.Client); !strings.Contains(out, "Healthy. 1 of 1") {
			t.Fatalf("the restarted peer does not serve alone:\n%s", out)
		}
		for _, h := range hosts[1:] {
			w.peerWithoutFlags(h, t.TempDir(), settingsOf(h)...)
		}
		w.mustShell("lookupctl status --wait-voters=3 --timeout=5m -a " + first.Client)

		must(t, restarted.Kill())
		for _, h := range hosts[1:] {
			eventually(t, func(ctx context.Context) error {
				url := "http://" + h.Client + ":4161/channels?topic=orders&consistency=linearizable"
				_, body, err := supervisor.Get(ctx, url)
				if err == nil && !strings.Contains(string(body), `"billing"`) {
					return errors.New(h.Name + " lacks the channel: " + string(body))
				}
				return err
			})
		}
	})
}
