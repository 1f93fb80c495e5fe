package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/lookupd/lookupd/cluster/offline"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/store/datadir"
	"github.com/lookupd/lookupd/store/raftlog"
)

// This file has the parts of the rig that turn back, copy and edit disks.

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// snapshotDisks takes disk snapshots of some peers. The returned function restores them once they are down.
func snapshotDisks(peers ...*testPeer) (revert func()) {
	var disks []string
	for _, p := range peers {
		disks = append(disks, p.copyDisk())
	}
	return func() {
		for i, p := range peers {
			p.killed.Wait()
			p.dataPath = disks[i]
		}
	}
}

// copyTo returns a stopped peer on another host, with the flags and a copy of the disk of p.
func (c *testCluster) copyTo(host string, p *testPeer) *testPeer {
	p.killed.Wait()
	other := c.newPeer(host, p.flags...)
	other.dataPath = p.copyDisk()
	return other
}

func killAll(peers ...*testPeer) {
	for _, p := range peers {
		p.kill()
	}
}

// startAll starts some peers, and waits until all serve.
func startAll(peers ...*testPeer) {
	peers[0].t.Helper()
	for _, p := range peers {
		p.start()
	}
	awaitServing(peers...)
}

func (p *testPeer) serves() bool { return p.daemon.node.Serving() == nil }

func awaitServing(peers ...*testPeer) {
	for _, p := range peers {
		p.t.Helper()
		await(p.t, p.name+" serves", p.serves)
	}
}

// wantFailedStart starts a peer, which must exit for a reason without having served.
func (p *testPeer) wantFailedStart(want error) {
	p.t.Helper()
	if err := p.tryStart(); err == nil {
		p.wantExitUnready(want)
	} else if !errors.Is(err, want) {
		p.t.Fatalf("the start of %s fails with %v, want %v", p.name, err, want)
	}
}

// wantExitUnready waits until a peer exits for a reason without having served.
func (p *testPeer) wantExitUnready(want error) {
	p.t.Helper()
	node := p.daemon.node
	if err := p.awaitExit(); !errors.Is(err, want) || node.Ready() == nil {
		p.t.Fatalf("%s exits with %v, want %v. Its readiness is %v", p.name, err, want, node.Ready())
	}
}

// createTopics creates topics with a prefix, and returns their names once all peers know them to be committed.
func (p *testPeer) createTopics(prefix string, count int) (topics []string) {
	p.t.Helper()
	for i := range count {
		topics = append(topics, fmt.Sprint(prefix, i))
		p.must(http.MethodPost, "/topic/create?topic="+topics[i], "")
	}
	time.Sleep(100 * time.Millisecond)
	return topics
}

// wantTopics fails the test unless each peer has exactly these topics.
func wantTopics(peers []*testPeer, topics ...[]string) {
	want := slices.Sorted(slices.Values(slices.Concat(topics...)))
	for _, p := range peers {
		p.t.Helper()
		if got := fetch[struct{ Topics []string }](p, "/topics").Topics; !slices.Equal(got, want) {
			p.t.Errorf("%s has the topics %v, want %v", p.name, got, want)
		}
	}
}

// awaitProblem waits until the status and the check of a peer both name a problem and the step to take.
func (p *testPeer) awaitProblem(level api.Level, what, next string) {
	p.t.Helper()
	found, sentence := p.awaitRule("state", level, what), p.status().Sentence
	if !strings.Contains(found.Next, next) || !strings.Contains(sentence, what) || !strings.Contains(sentence, next) {
		p.t.Errorf("want %q and %q, but the check advises %q, and the status is %q", what, next, found.Next, sentence)
	}
}

// takeSnapshot makes a peer take a Raft snapshot of all that is committed.
func (p *testPeer) takeSnapshot() {
	p.t.Helper()
	before := p.daemon.node.Sizes().LastSnapshot
	p.daemon.node.RequestSnapshot()
	time.Sleep(6 * time.Second)
	testutil.Eventually(p.t, func() error {
		if p.daemon.node.Sizes().LastSnapshot.Equal(before) {
			return errors.New(p.name + " takes no snapshot")
		}
		return nil
	})
}

// examine describes the disk of a peer that is down.
func (p *testPeer) examine() offline.Peer {
	p.t.Helper()
	p.killed.Wait()
	found, err := offline.Examine(p.dataPath)
	noError(p.t, err)
	return found
}

// recoverAlone does what lookupctl recover apply does.
func (p *testPeer) recoverAlone() {
	p.t.Helper()
	p.stop()
	_, err := offline.Recover(p.dataPath)
	noError(p.t, err)
}

func (p *testPeer) commitMarkPath() string {
	return filepath.Join(p.dataPath, "raft", "raft.db.commit")
}

// editLog changes the log file of a peer that is down. edit also gets its term and vote, which it may change.
func (p *testPeer) editLog(edit func(*raftboltdb.BoltStore, *raftlog.Stable)) {
	p.t.Helper()
	p.killed.Wait()
	log, err := raftboltdb.NewBoltStore(filepath.Join(p.dataPath, "raft", "raft.db"))
	noError(p.t, err)
	value, err := log.Get([]byte(raftlog.OwnKey))
	noError(p.t, err)
	var stable raftlog.Stable
	noError(p.t, json.Unmarshal(value[len(raftlog.Checksum(nil)):], &stable))
	edit(log, &stable)
	value, err = json.Marshal(stable)
	noError(p.t, errors.Join(err, log.Set([]byte(raftlog.OwnKey), append([]byte(raftlog.Checksum(value)), value...))))
	noError(p.t, log.Close())
}

// rollBack leaves the disk of a peer that is down as if 0.6.0 had run last.
func (p *testPeer) rollBack() {
	p.t.Helper()
	p.editLog(func(_ *raftboltdb.BoltStore, stable *raftlog.Stable) { stable.PreviousEpoch, stable.FirstEpoch = 0, 0 })
	dir, err := datadir.OpenByName(p.dataPath)
	noError(p.t, err)
	id, _, err := dir.LoadIdentity()
	id.KeepsLineage = false
	noError(p.t, errors.Join(err, dir.SaveIdentity(id), dir.Close()))
}

// withLog opens the log of a peer that is down, as its last start had it.
func (p *testPeer) withLog(use func(*raftlog.Log)) {
	p.t.Helper()
	p.killed.Wait()
	path := filepath.Join(p.dataPath, "raft", "raft.db")
	found, err := raftlog.Check(path)
	noError(p.t, err)
	log, err := raftlog.Open(path, found, raftlog.Config{OnFatal: func(err error) { p.t.Error(err) }})
	noError(p.t, err)
	noError(p.t, log.SetOwner(found.Stable.NodeID, found.Stable.PreviousEpoch, found.Stable.Epoch))
	use(log)
	noError(p.t, log.Close())
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	content, err := os.ReadFile(from)
	noError(t, errors.Join(err, os.WriteFile(to, content, 0o600)))
}
