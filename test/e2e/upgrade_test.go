package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// olderReleases are the commits of the releases whose peers cannot run beside today's, from 0.3.0 to 0.5.4.
var olderReleases = []string{"ed5e1d8", "0752148", "4758f2f", "fe56c86", "6dfaaaa", "6e9fe36", "438a961"}

func TestUpgrade(t *testing.T) {
	t.Parallel()
	upgradeAndBack(t, releaseOf(t, lab.LatestRelease, "lookupd"), newerLookupd(t))
}

// TestUpgradeOfOlderReleases stops all peers and starts today's build on them without a pause, while nsqds register and
// consumers look up.
func TestUpgradeOfOlderReleases(t *testing.T) {
	t.Parallel()
	for _, commit := range olderReleases {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			c := w.clusterForRegistering(t, releaseOf(t, commit, "lookupd"))
			must(t, lab.WaitFormat(t.Context(), fsm.OldestFormat-1, c.Peers...))
			nsqds := startRegistering(t, c.Peers)
			nsqds.work(t)
			created := createThroughEach(t, c.Peers, "kept")
			for _, p := range c.Peers {
				stopPeer(t, p)
			}
			w.install(binaries.lookupd)
			w.startCluster(c)
			nsqds.work(t)
			nsqds.stop()
			wantCreated(t, c.Peers, created)
			w.joinByReplay(t, c)
		})
	}
}

// clusterForRegistering starts three peers of a release, with the flags that startRegistering needs.
func (w *world) clusterForRegistering(t *testing.T, release string) *supervisor.Cluster {
	t.Helper()
	c := w.NewCluster(supervisor.ClusterConfig{
		Path: w.install(release), Dir: w.dir, Ports: ports(t, 3),
		Args: []string{"-tombstone-lifetime", tombstoneLifetime.String(), "-stop-timeout", patience.String()},
	})
	w.startRelease(c)
	return c
}

// upgradeAndBack upgrades two peers in every order, and goes back, while nsqds register and consumers look up. In each
// mixture of releases each peer leads. Then all peers are upgraded, go back, and are upgraded again.
func upgradeAndBack(t *testing.T, old, present string) {
	w := newWorld(t)
	c := w.clusterForRegistering(t, old)
	must(t, lab.WaitFormat(t.Context(), fsm.NewestFormat, c.Peers...))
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
	for _, release := range []string{present, old, present} {
		for _, p := range c.Peers {
			install(p.Name(), release)
			nsqds.work(t)
			mustPut(t, p.URL("/v1/addresses/n:4150?network=outside&address="+p.Name()+".example"))
		}
	}
	nsqds.stop()
	out := w.mustShell("lookupctl -y -a " + c.Peers[0].HTTPAddress() + " prune empty --older-than 1ms --never-used")
	if !strings.Contains(out, "Deleted 1 topic") {
		t.Errorf("prune has not deleted the unused topic:\n%s", out)
	}
	sameState(t, c)
	for _, p := range c.Peers {
		stopPeer(t, p)
	}
}

// TestUpgradeWithKilledFirstStarts upgrades a cluster, rolls it back and upgrades it again, while nsqds register and
// consumers look up. Each first start is killed between its writes to the log and to the identity. After that, the peer
// must start on the release that it has come from, and then on the other one.
func TestUpgradeWithKilledFirstStarts(t *testing.T) {
	t.Parallel()
	from, to, w := releaseOf(t, lab.LatestRelease, "lookupd"), binaries.lookupd, newWorld(t)
	c := w.clusterForRegistering(t, from)
	must(t, lab.WaitFormat(t.Context(), fsm.OldestFormat, c.Peers...))
	nsqds := startRegistering(t, c.Peers)
	var created []string
	for round := range 3 {
		for _, p := range c.Peers {
			stopPeer(t, p)
			w.install(to)
			killBeforeItsIdentityIsSaved(t, p)
			w.install(from)
			w.start(p)
			stopPeer(t, p)
			w.install(to)
			w.start(p)
			must(t, p.Kill())
			w.start(p)
			nsqds.work(t)
		}
		created = append(created, createThroughEach(t, c.Peers, fmt.Sprint("round", round))...)
		from, to = to, from
	}
	nsqds.stop()
	wantCreated(t, c.Peers, created)
	sameState(t, c)
}

// killBeforeItsIdentityIsSaved starts a peer, and kills it once its log has the new epoch. The identity is written
// through a pipe without a reader, so the peer cannot get any further.
func killBeforeItsIdentityIsSaved(t *testing.T, p *supervisor.Peer) {
	t.Helper()
	pipe, mark := filepath.Join(p.DataPath(), "node.json.tmp"), filepath.Join(p.DataPath(), "raft", "raft.db.end")
	before, err := os.ReadFile(mark) // The end mark names the epoch of the log.
	must(t, errors.Join(err, syscall.Mkfifo(pipe, 0o600), p.Start()))
	testutil.Eventually(t, func() error {
		if now, err := os.ReadFile(mark); err != nil || slices.Equal(now, before) {
			return errors.Join(errors.New("the log has no new epoch yet"), err)
		}
		return nil
	})
	must(t, errors.Join(p.Kill(), os.Remove(pipe)))
}

// TestMistakenRollingUpgrade restarts single peers of 0.5.4 on today's build, while nsqds register and consumers look
// up. Each exits and goes back in place, and a new peer exits without joining. Then the way through 0.6.0 works.
func TestMistakenRollingUpgrade(t *testing.T) {
	t.Parallel()
	old, between := releaseOf(t, "438a961", "lookupd"), releaseOf(t, "492a8ed", "lookupd")
	w := newWorld(t)
	c := w.clusterForRegistering(t, old)
	must(t, lab.WaitFormat(t.Context(), fsm.OldestFormat, c.Peers...))
	nsqds := startRegistering(t, c.Peers)
	var created []string
	for _, p := range c.Peers[:2] {
		lead(t, c.Peer("a")) // The first mistake hits the leader, and the second a follower.
		nsqds.work(t)
		stopPeer(t, p)
		w.install(binaries.lookupd)
		wantExitAmongOldPeers(t, p, without(c.Peers, p))
		created = append(created, createThroughEach(t, without(c.Peers, p), "without-"+p.Name())...)
		w.install(old)
		w.start(p)
		nsqds.pause(func() { sameState(t, c) })
		wantCreated(t, c.Peers, created)
	}

	wantExitAmongOldPeers(t, w.NewPeer(supervisor.PeerConfig{
		Name: "d", Path: binaries.lookupd, Dir: t.TempDir(), Ports: ports(t, 1)[0],
		Join: []string{c.Peers[0].GossipAddress()},
	}), c.Peers)
	wantMembers(t, c.Peers[0], 3)

	for _, release := range []string{between, binaries.lookupd} {
		w.install(release)
		for _, p := range c.Peers {
			stopPeer(t, p)
			w.start(p)
			nsqds.work(t)
		}
	}
	nsqds.stop()
	wantCreated(t, c.Peers, created)
	w.joinByReplay(t, c)
}

// TestForgottenOldPeerStopsNobody upgrades two peers of three from 0.5.4. They refuse the third, even if each finds it
// running and the other one down. The third catches up once it is upgraded too.
func TestForgottenOldPeerStopsNobody(t *testing.T) {
	t.Parallel()
	old, w := releaseOf(t, "438a961", "lookupd"), newWorld(t)
	c := w.clusterForRegistering(t, old)
	must(t, lab.WaitFormat(t.Context(), fsm.OldestFormat, c.Peers...))
	upgraded, forgotten := &supervisor.Cluster{Peers: c.Peers[:2]}, c.Peers[2]
	created := createThroughEach(t, c.Peers, "before")
	for _, p := range upgraded.Peers {
		stopPeer(t, p)
	}
	w.install(binaries.lookupd)
	must(t, upgraded.Peers[0].Start())
	waitRefusal(t, upgraded.Peers[0], forgotten)
	w.start(upgraded.Peers[1])
	waitRefusal(t, upgraded.Peers[1], forgotten)
	created = append(created, createThroughEach(t, upgraded.Peers, "after")...)

	stranger := w.NewPeer(supervisor.PeerConfig{
		Name: "d", Path: old, Dir: w.dir, Ports: ports(t, 1)[0], Join: []string{c.Peers[0].GossipAddress()},
	})
	must(t, stranger.Start())
	waitRefusal(t, leader(t, upgraded), stranger)
	stopPeer(t, stranger)
	wantMembers(t, c.Peers[0], 3)

	stopPeer(t, forgotten)
	w.start(forgotten)
	sameState(t, c)
	wantCreated(t, c.Peers, created)
	for _, p := range c.Peers {
		stopPeer(t, p)
	}
}

// createThroughEach creates a topic with one channel through each peer, and returns the topics.
func createThroughEach(t *testing.T, peers []*supervisor.Peer, prefix string) (topics []string) {
	t.Helper()
	for _, p := range peers {
		topic := prefix + "-" + p.Name()
		mustPost(t, p.URL("/channel/create?channel=c&topic="+topic))
		topics = append(topics, topic)
	}
	return topics
}

// wantCreated checks that each peer has what createThroughEach has created.
func wantCreated(t *testing.T, peers []*supervisor.Peer, topics []string) {
	t.Helper()
	for _, p := range peers {
		for _, topic := range topics {
			if got := channels(t, p, topic); !slices.Equal(got, []string{"c"}) {
				t.Errorf("topic %s has the channels %q at %s", topic, got, p.Name())
			}
		}
	}
}

// wantMembers checks the size of Raft's configuration.
func wantMembers(t *testing.T, p *supervisor.Peer, want int) {
	t.Helper()
	isJoining := func(p api.PeerStatus) bool { return p.Role == api.RoleJoining }
	members := slices.DeleteFunc(mustStatus(t, p).Peers, isJoining)
	if len(members) != want {
		t.Errorf("the cluster has %d members, want %d: %+v", len(members), want, members)
	}
}

// waitRefusal waits until p has logged that it refuses a peer of 0.5.4.
func waitRefusal(t *testing.T, p, old *supervisor.Peer) {
	t.Helper()
	refusal := regexp.MustCompile(`whose release is too old.* peer=` + old.Name() + `-.* version=0\.5\.4`)
	eventually(t, func(context.Context) error {
		log, err := os.ReadFile(p.LogPath())
		if err == nil && !refusal.Match(log) {
			err = fmt.Errorf("%s has not refused %s:\n%s", p.Name(), old.Name(), p.LogTail())
		}
		return err
	})
}

// wantExitAmongOldPeers starts a peer that must exit with code 3, name the old peers, and give both ways out.
func wantExitAmongOldPeers(t *testing.T, p *supervisor.Peer, old []*supervisor.Peer) {
	t.Helper()
	must(t, p.Start())
	testutil.Receive(t, p.Exited(), "the exit of "+p.Name())
	log, err := os.ReadFile(p.LogPath())
	must(t, err)
	message := regexp.MustCompile(`a peer runs a release before 0\.6\.0.*\n.*`).Find(log)
	wants := []string{"stop all peers", "upgrade all peers to 0.6.0"}
	for _, peer := range old {
		wants = append(wants, peer.Name()+" has 0.5.4")
	}
	for _, want := range wants {
		if p.ExitCode() != 3 || !strings.Contains(string(message), want) {
			t.Fatalf("%s has exit code %d, want 3 and a log with %q:\n%s", p.Name(), p.ExitCode(), want, p.LogTail())
		}
	}
}

// joinByReplay adds a peer to a cluster whose log is complete. The peer gets no snapshot, so it applies the old entries
// by the rules of their formats. It must reach the state that the others have built on their stored snapshots.
func (w *world) joinByReplay(t *testing.T, c *supervisor.Cluster) {
	t.Helper()
	p := w.NewPeer(supervisor.PeerConfig{
		Name: "d", Path: binaries.lookupd, Dir: w.dir, Ports: ports(t, 1)[0],
		Join: []string{c.Running()[0].GossipAddress()},
		Args: []string{"-non-voter"}, // A voter would be ready only after its promotion.
	})
	w.start(p)
	c.Peers = append(c.Peers, p)
	sameState(t, c)
	stopPeer(t, p)
	var info struct {
		FirstLog uint64 `json:"first_log"`
	}
	must(t, json.Unmarshal([]byte(w.mustShell("lookupctl raft info -o json "+p.DataPath())), &info))
	if info.FirstLog != 1 {
		t.Errorf("the log of the new peer begins at %d, so it has not replayed all entries", info.FirstLog)
	}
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

func mustPut(t testing.TB, url string) {
	t.Helper()
	mustRequest(t, http.MethodPut, url, "")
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
