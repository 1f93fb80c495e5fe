package e2e_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/overlay"
)

const nextFormat = fsm.NewestFormat + 1

// TestFormatRises upgrades a cluster to a release with a new cluster format. With the last peer
// the format rises: the new release writes what it adds, and the present one refuses to take part.
func TestFormatRises(t *testing.T) {
	t.Parallel()
	next := lab.MustBuild(t, newerProgram("nextrelease",
		addedFile(t, "nextrelease", "fsm", "NewestFormat", "EncodeBatch", "DecodeBatch"),
		addedFile(t, "nextrelease", "store", "Change.nameRow"),
		overlay.Edit{File: "store/next.go", New: fmt.Sprint("package store; const nextFormat = ", nextFormat)},
	))
	w := newWorld(t)
	c := w.NewCluster(supervisor.ClusterConfig{Path: w.install(binaries.lookupd), Dir: w.dir, Ports: ports(t, 3)})
	w.startCluster(c)
	w.install(next)
	for i, p := range c.Peers {
		topic := fmt.Sprint("before", i)
		mustPost(t, c.Peers[0].URL("/topic/create?topic="+topic))
		if got := channels(t, p, topic); len(got) > 0 { // p has the present release
			t.Fatalf("the format is raised after %d peers: channels %v", i, got)
		}
		must(t, p.Stop(patience))
		w.start(p)
		lead(t, p)
	}

	created := 0
	eventually(t, func(context.Context) error {
		created++
		topic := fmt.Sprint("raised", created)
		mustPost(t, c.Peers[created%3].URL("/topic/create?topic="+topic))
		if got := channels(t, c.Peers[0], topic); !slices.Equal(got, []string{"by-new-field"}) {
			return fmt.Errorf("the format is not raised: channels %v", got)
		}
		return nil
	})
	sameState(t, c) // a follower that has not applied the change yet writes as before
	mustPost(t, c.Peers[1].URL("/channel/create?topic=new&channel=c"))
	if got := channels(t, c.Peers[0], "new"); !slices.Equal(got, []string{"c-by-new-command"}) {
		t.Errorf("the new command was not used: channels %v", got)
	}
	sameState(t, c)

	w.install(binaries.lookupd)
	refuses := func(p *supervisor.Peer) {
		t.Helper()
		must(t, p.Start())
		select {
		case <-p.Exited():
		case <-time.After(patience):
		}
		sentence := fmt.Sprintf("the cluster uses format %d, and this release knows formats up to %d: "+
			"install lookupd %s or a newer release", nextFormat, fsm.NewestFormat, newerVersion)
		if p.ExitCode() != 3 || !strings.Contains(p.LogTail(), sentence) {
			t.Errorf("%s of the old release: exit code %d\n%s", p.Name(), p.ExitCode(), p.LogTail())
		}
	}
	refuses(w.NewPeer(supervisor.PeerConfig{
		Name: "d", Path: binaries.lookupd, Dir: w.dir, Ports: ports(t, 1)[0], Join: []string{c.Peers[0].GossipAddress()},
	}))
	// Once a snapshot has the format, the old release needs no other peer to know it.
	eventually(t, func(context.Context) error {
		saved, err := filepath.Glob(filepath.Join(c.Peers[0].DataPath(), "raft", "snapshots", "*", "state.bin"))
		if err != nil || len(saved) == 0 {
			return fmt.Errorf("no snapshot: %w", err)
		}
		for _, path := range saved {
			header, err := os.ReadFile(path)
			if err == nil && bytes.HasPrefix(header, binary.BigEndian.AppendUint32([]byte("lookupd\n"), nextFormat)) {
				return nil
			}
		}
		return fmt.Errorf("all are of an older format: %s", saved)
	})
	for _, p := range c.Peers {
		must(t, p.Stop(patience))
	}
	refuses(c.Peers[0])
}

func channels(t *testing.T, p *supervisor.Peer, topic string) []string {
	t.Helper()
	var answer struct{ Channels []string }
	if err := getJSON(within(t, patience), p, "/channels?topic="+topic, &answer); err != nil {
		t.Fatal(err)
	}
	return answer.Channels
}
