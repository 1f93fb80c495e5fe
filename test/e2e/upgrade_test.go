package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// The releases are the commits that users run. Their peers can be upgraded one at a time, and their lookupctl works
// with today's peers. The tests of olderReleases must match NIGHTLY in the Makefile.
const latestRelease = "438a961"

var olderReleases = []string{
	"c8ce488", "9cabeae", "b2002c6", "b9a0fdb", "ed5e1d8", "0752148", "4758f2f", "fe56c86", "6dfaaaa", "6e9fe36",
}

// oldFormatRelease is the latest release with a lower cluster format than today's. Its upgrade gates merges too,
// because an upgrade from a later release does not raise the format.
const oldFormatRelease = "ed5e1d8"

func TestUpgrade(t *testing.T) {
	t.Parallel()
	testUpgrades(t, slices.Compact([]string{oldFormatRelease, latestRelease}))
}

func TestUpgradeOfOlderReleases(t *testing.T) {
	t.Parallel()
	// f508f60 is the first recording of format 3, and no release has format 5, which e8627d5 writes.
	commits := append([]string{"f508f60", "e8627d5"}, olderReleases...)
	testUpgrades(t, slices.DeleteFunc(commits, func(commit string) bool { return commit == oldFormatRelease }))
}

// testUpgrades upgrades two peers in every order, and goes back, while nsqds register and consumers
// look up. In each mixture of releases each peer leads. With the third peer the cluster format may
// rise, after which there is no way back. If the release has today's format, all peers go back.
func testUpgrades(t *testing.T, commits []string) {
	for _, commit := range commits {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			upgradeAndBack(t, releaseOf(t, commit, "lookupd"), newerLookupd(t))
		})
	}
}

func upgradeAndBack(t *testing.T, old, present string) {
	w := newWorld(t)
	c := w.NewCluster(supervisor.ClusterConfig{
		Path: w.install(old), Dir: w.dir, Ports: ports(t, 3), Args: []string{"-tombstone-lifetime", tombstoneLifetime.String(), "-stop-timeout", patience.String()},
	})
	w.startRelease(c)
	nsqds := startRegistering(t, c.Peers)
	duties := newDuties(t, w, c)

	install := func(name, release string) {
		p := c.Peer(name)
		stopPeer(t, p)
		w.install(release)
		w.start(p)
		nsqds.pause(func() { sameState(t, c) })
	}
	runs := map[string]string{} // peer -> release
	seen := map[string]bool{}   // mixtures of releases
	for _, order := range []string{"abc", "acb", "bac", "bca", "cab", "cba"} {
		for _, release := range []string{present, old} {
			for _, name := range strings.Split(order, "")[:2] {
				install(name, release)
				runs[name] = release
				mixture := fmt.Sprint(runs)
				if seen[mixture] {
					continue
				}
				seen[mixture] = true
				for _, p := range c.Peers {
					lead(t, p)
					nsqds.work(t)
				}
				switch len(seen) {
				case 1:
					lead(t, c.Peer("a")) // the only one of the present release
					duties.done(t, func() { saveStates(t, c) })
				case 2:
					lead(t, c.Peer("c")) // the only one of the old release
					duties.done(t, func() {})
				}
			}
		}
	}
	oldFormat := mustStatus(t, c.Peers[0]).Format
	for i, name := range []string{"a", "b", "c"} {
		install(name, present)
		nsqds.work(t)
		address := c.Peer(name).URL("/v1/addresses/n:4150?network=outside&address=n.example") // new in format 3
		if i == 2 || oldFormat >= 3 {
			mustPut(t, address)
		} else if status, body, err := try(within(t, patience), http.MethodPut, address, "", ""); err != nil || status != http.StatusConflict || !strings.Contains(body, "OLD_PEERS") {
			t.Errorf("with a peer of the old release: %d %s %v", status, body, err)
		}
		if i < 2 && oldFormat < 4 {
			eventually(t, func(ctx context.Context) error { // The route is new in format 4.
				return says(ctx, c.Peer(name), "/v1/unused", http.StatusConflict, "OLD_PEERS")
			})
		}
	}
	if oldFormat == fsm.NewestFormat {
		for _, release := range []string{old, present} {
			for _, p := range c.Peers {
				install(p.Name(), release)
				nsqds.work(t)
			}
		}
	}
	nsqds.stop()
	retryCodes(t, http.MethodGet, c.Peers[0].URL("/v1/unused"), "OLD_PEERS")
	prune := "lookupctl -y -a " + c.Peers[0].HTTPAddress() + " prune empty "
	steps := [][2]string{{"--older-than 1ms --never-used", "Deleted 1 topic"}}
	if oldFormat < 4 { // Nothing says since when the topic is unused.
		steps = [][2]string{{steps[0][0], "keep: needs --unknown"}, {"--unknown", "Deleted 1 topic"}}
	}
	for _, step := range steps {
		if out := w.mustShell(prune + step[0]); !strings.Contains(out, step[1]) {
			t.Errorf("prune %s: want %q in:\n%s", step[0], step[1], out)
		}
	}
	sameState(t, c)
	for _, p := range c.Peers {
		stopPeer(t, p)
	}
}

// TestDrainDuringOldUpgrade: peers of commit a316488 stop when a drain is finished, so it waits for
// their upgrade.
func TestDrainDuringOldUpgrade(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	old, newer := releaseOf(t, "a316488", "lookupd"), newerLookupd(t)
	c := w.NewCluster(supervisor.ClusterConfig{
		Path: w.install(old), Dir: w.dir, Ports: ports(t, 3),
		Args: []string{stableLeader, "-stop-timeout", patience.String()},
	})
	w.startRelease(c)
	n := w.nsqd("drained", c.TCPAddresses()...)
	mustPost(t, n.url("/topic/create?topic=drained"))
	showEverywhere(t, c.Peers, "drained", n.id())
	w.install(newer)
	for i, p := range c.Peers {
		stopPeer(t, p)
		w.start(p)
		if i > 0 {
			continue
		}
		lead(t, p)
		mustPut(t, p.URL("/v1/nsqds/"+n.id()+"?drain=true"))
		eventually(t, func(context.Context) error {
			log, err := os.ReadFile(p.LogPath()) // all of it: the line comes once
			if err == nil && !strings.Contains(string(log), "lookups return it until all peers have this release") {
				err = errors.New(p.LogTail())
			}
			return err
		})
	}
	showEverywhere(t, c.Peers, "drained")
}

// stopPeer stops a peer, which must not have ended by itself before.
func stopPeer(t *testing.T, p *supervisor.Peer) {
	t.Helper()
	must(t, p.Stop(patience))
	if p.ExitCode() != 0 {
		t.Fatalf("%s ended with exit code %d\n%s", p.Name(), p.ExitCode(), p.LogTail())
	}
}

// releaseOf builds a program as it was at a commit of this repository's history.
func releaseOf(t *testing.T, commit, program string) (path string) {
	t.Helper()
	return lab.MustBuild(t, lab.Release(commit, program))
}

// install puts a release where peers that have the path find it at their next start.
func (w *world) install(release string) (path string) {
	w.t.Helper()
	path = filepath.Join(w.dir, "lookupd")
	if err := errors.Join(os.RemoveAll(path), os.Symlink(release, path)); err != nil {
		w.t.Fatal(err)
	}
	return path
}

// lead makes a peer the leader. It retries PEER_DOWN: the leader may not have reconnected to a
// peer that has just restarted.
func lead(t *testing.T, p *supervisor.Peer) {
	t.Helper()
	retryCodes(t, http.MethodPost, p.URL("/v1/leader/transfer?to="+p.Name()), "PEER_DOWN")
}

// mustPut sends a change that needs the newest cluster format. It retries OLD_PEERS, because
// the leader raises the format a moment after the last peer has started.
func mustPut(t testing.TB, url string) {
	t.Helper()
	retryCodes(t, http.MethodPut, url, "OLD_PEERS")
}

// retryCodes is mustRequest that also retries responses with one of the error codes.
func retryCodes(t testing.TB, method, url string, codes ...string) {
	t.Helper()
	eventually(t, func(ctx context.Context) error {
		body, err := withQuorum(ctx, method, url, "")
		if err != nil && !slices.ContainsFunc(codes, func(code string) bool { return strings.Contains(body, code) }) {
			t.Fatal(err)
		}
		return err
	})
}

// duties are what a leader does by itself for two nsqds.
type duties struct {
	c                *supervisor.Cluster
	drained, visible *nsqd
}

func newDuties(t *testing.T, w *world, c *supervisor.Cluster) duties {
	t.Helper()
	d := duties{c, w.nsqd("drained", c.TCPAddresses()...), w.nsqd("visible", c.TCPAddresses()...)}
	for _, n := range []*nsqd{d.drained, d.visible} {
		mustPost(t, n.url("/topic/create?topic="+n.Name()))
	}
	return d
}

// done waits until the leader has finished a drain and ended a tombstone, and all peers have noticed
// that an nsqd left them.
func (d duties) done(t *testing.T, meanwhile func()) {
	t.Helper()
	for _, p := range d.c.Peers {
		leaves := fakeNSQD(t, p.TCPAddress(), "leaves-"+p.Name())
		leaves.mustCall(t, "REGISTER empty\n")
		must(t, leaves.Close())
	}
	showEverywhere(t, d.c.Peers, "empty")
	drain := d.c.Peers[1].URL("/v1/nsqds/" + d.drained.id() + "?drain=")
	mustPut(t, drain+"false")
	showEverywhere(t, d.c.Peers, "drained", d.drained.id())
	showEverywhere(t, d.c.Peers, "visible", d.visible.id())
	mustPut(t, drain+"true")
	eventually(t, func(ctx context.Context) error { // again: it ends after tombstoneLifetime
		mustPost(t, d.c.Peers[1].URL("/topic/tombstone?topic=visible&node="+producerID(d.visible.host, d.visible.ports.HTTP)))
		for _, p := range d.c.Peers {
			if err := shows(ctx, p, "visible"); err != nil {
				return err
			}
		}
		return nil
	})
	meanwhile()
	showEverywhere(t, d.c.Peers, "drained")
	showEverywhere(t, d.c.Peers, "visible", d.visible.id())
}

// saveStates makes every peer take a snapshot. All releases take one after 100,000 commands, even if those change
// nothing.
func saveStates(t *testing.T, c *supervisor.Cluster) {
	t.Helper()
	const needed, requests, commands = 100_000, 16, 256 // Each of the concurrent requests has that many commands.
	before := mustStatus(t, c.Peers[0]).Index
	nothing := `{"delete":[{"topic":"never"}` + strings.Repeat(`,{"topic":"never"}`, commands-1) + `]}`
	var committed atomic.Int64
	eventually(t, func(ctx context.Context) error {
		var wait sync.WaitGroup
		for i := 0; i < requests && committed.Load() < needed; i++ {
			wait.Go(func() {
				status, _, _ := try(ctx, http.MethodPost, c.Peers[0].URL("/v1/import"), "", nothing)
				if status == http.StatusOK {
					committed.Add(commands)
				}
			})
		}
		wait.Wait()
		for _, p := range c.Peers {
			if at := lab.NewestSnapshot(p); at <= before {
				return fmt.Errorf("newest snapshot of %s at %d, want a later one than %d", p.Name(), at, before)
			}
		}
		return nil
	})
}
