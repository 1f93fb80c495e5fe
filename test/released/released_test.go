// Package released_test opens what earlier builds of lookupd stored: each folder of testdata
// is a commit, and package record has what lies in it. A test that fails here says that data
// of users do not open whole any more, or that the other peers of a cluster that is being
// upgraded write something else. docs/dev/formats.md has what to do then.
package released_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
	"github.com/lookupd/lookupd/store/raftlog"
)

func TestMain(m *testing.M) {
	raftlog.CheckIfAsked()
	syscall.Umask(0o022) // With a umask of 0, tar would create data directories that lookupd refuses.
	m.Run()
}

// eachRelease runs do for each commit that has the file in its recording.
func eachRelease(t *testing.T, file string, do func(t *testing.T, path string)) {
	paths, err := filepath.Glob(filepath.Join("testdata", "*", file))
	if err != nil || len(paths) < 1 {
		t.Fatalf("no recording has %s: %v", file, err)
	}
	for _, path := range paths {
		t.Run(filepath.Base(filepath.Dir(path)), func(t *testing.T) { do(t, path) })
	}
}

// eachPeer runs do for the data directory of each recorded peer that has a format.
func eachPeer(t *testing.T, do func(t *testing.T, path string)) {
	eachRelease(t, "backup.snap", func(t *testing.T, path string) {
		dir := unpack(t, filepath.Join(filepath.Dir(path), "data.tgz"))
		peers, err := filepath.Glob(filepath.Join(dir, "*"))
		if err != nil || len(peers) != 3 {
			t.Fatal(peers, err)
		}
		for _, path := range peers {
			t.Run(filepath.Base(path), func(t *testing.T) { do(t, path) })
		}
	})
}

func unpack(t *testing.T, archive string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	if output, err := exec.Command("tar", "xzf", archive, "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	return dir
}

func mustRead(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func newFSM(t *testing.T, clusterID string) *fsm.FSM {
	t.Helper()
	f, err := fsm.New(fsm.Config{
		Dir: t.TempDir(), ClusterID: func() string { return clusterID }, Logger: slog.New(slog.DiscardHandler),
		OnFatal: func(err error) { t.Error("a peer with this state stops:", err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(f.View((*store.View).Check), f.Close()); err != nil {
			t.Error(err)
		}
	})
	return f
}

// TestBackup restores a backup, saves the same again, and then changes everything in it.
func TestBackup(t *testing.T) {
	eachRelease(t, "backup.snap", func(t *testing.T, path string) {
		recorded := mustRead(t, path)
		info, err := fsm.Inspect(bytes.NewReader(recorded))
		if err != nil {
			t.Fatal(err)
		}
		f := newFSM(t, info.ClusterID)
		if err := f.Restore(io.NopCloser(bytes.NewReader(recorded))); err != nil {
			t.Fatal(err)
		}
		snapshot, err := f.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		defer snapshot.Release()
		var saved sink
		if err := snapshot.Persist(&saved); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(saved.Bytes(), recorded) {
			t.Errorf("the same state is saved as\n%q, and was\n%q", saved.Bytes(), recorded)
		}

		// A backup is labelled with the oldest format that can read it. Only its cluster's format keeps all of its
		// rows consistent when they change.
		status := struct{ Format int }{info.Format}
		recordedAnswer(t, "/v1/status", &status)
		raise := []registry.Command{registry.RaiseFormat{Format: status.Format, Release: info.Release}}
		apply(t, f, info.Index+1, fsm.Batch{Format: info.Format, Commands: raise})

		var commands []registry.Command
		if err := f.View(func(v *store.View) error {
			for i, nsqd := range v.NSQDs() {
				session := registry.SessionID{Node: "new-00000001", Epoch: 1, Seq: uint64(i + 1)}
				commands = append(commands,
					registry.SetDrain{Producer: nsqd.ID()}, registry.SetDrain{Producer: nsqd.ID(), On: true},
					registry.OpenSession{Session: session, Producer: nsqd.ProducerInfo},
					registry.Register{Session: session, Producer: nsqd.ID(), Topic: "new"},
					registry.CloseSession{Session: session, Producer: nsqd.ID()})
			}
			for _, finish := range v.Drains() {
				commands = append(commands, finish)
			}
			for _, away := range v.DrainsAway() {
				commands = append(commands, registry.SetDrain{Producer: away.ID})
			}
			for _, topic := range v.Topics() {
				commands = append(commands, registry.DeleteTopic{Topic: topic})
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		apply(t, f, info.Index+2, fsm.Batch{
			Format: status.Format, Origin: "new-00000001", Epoch: 1, Number: 1, Commands: commands,
		})
	})
}

type sink struct{ bytes.Buffer }

func (*sink) Close() error  { return nil }
func (*sink) Cancel() error { return nil }
func (*sink) ID() string    { return "" }

func apply(t *testing.T, f *fsm.FSM, index uint64, b fsm.Batch) {
	t.Helper()
	data, err := fsm.EncodeBatch(b)
	if err != nil {
		t.Fatal(err)
	}
	if result, ok := f.Apply(&raft.Log{Index: index, Term: 9, Data: data}).(fsm.BatchResult); !ok || result.Stale {
		t.Fatalf("result %+v", result)
	}
}

// TestLog applies the entries of the raft log. They must be written as they were, and make the
// state that they made: else the peers of a cluster that is being upgraded do not agree.
func TestLog(t *testing.T) {
	eachPeer(t, func(t *testing.T, path string) {
		peer, err := datadir.OpenOffline(path)
		if err != nil {
			t.Fatal(err)
		}
		defer peer.Close()
		f := newFSM(t, peer.Identity.ClusterID)
		hashes := map[uint64]string{}
		commands := 0
		if err := peer.Entries(1, func(entry *raft.Log) error {
			if entry.Type == raft.LogCommand {
				b, err := fsm.DecodeBatch(entry.Data)
				if err != nil {
					return err
				}
				again, err := fsm.EncodeBatch(b)
				if err != nil || !bytes.Equal(again, entry.Data) {
					return fmt.Errorf("entry %d is written as\n%q, and was\n%q: %w", entry.Index, again, entry.Data, err)
				}
				commands += len(b.Commands)
			}
			if entry.Type == raft.LogCommand || entry.Type == raft.LogConfiguration {
				f.Apply(entry)
			}
			return f.View(func(v *store.View) error {
				hashes[entry.Index] = fmt.Sprintf("%016x", v.Hash())
				return nil
			})
		}); err != nil {
			t.Fatal(err)
		}
		if commands < 5 {
			t.Errorf("the log has only %d commands", commands)
		}
		var recorded struct {
			Index     uint64 `json:"index"`
			StateHash string `json:"state_hash"`
		}
		if !recordedAnswer(t, "/v1/status", &recorded) {
			return // the row of a drain mark is another one today
		}
		if hash := hashes[recorded.Index]; hash != recorded.StateHash {
			t.Errorf("at index %d the state has the hash %s, and had %s", recorded.Index, hash, recorded.StateHash)
		}
	})
}

// TestDrainMarks: peer a has the command that drained an nsqd in its log, and b the mark in its
// snapshot, which does not say where the command was. They must not take each other's state for
// damaged, and have the same one once the mark is finished.
func TestDrainMarks(t *testing.T) {
	dir := unpack(t, filepath.Join("testdata", "a316488", "data.tgz"))
	marks := map[string][]fsm.HashMark{}
	hashes := map[string]uint64{}
	var finish []registry.Command
	for _, name := range []string{"a", "b"} {
		peer, err := datadir.OpenOffline(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		defer peer.Close()
		f := newFSM(t, peer.Identity.ClusterID)
		if name == "b" {
			content, err := peer.OpenSnapshot(peer.Snapshots[0].ID)
			if err != nil {
				t.Fatal(err)
			}
			if err := f.Restore(content); err != nil {
				t.Fatal(err)
			}
		}
		index, _ := f.Applied()
		if err := peer.Entries(index+1, func(entry *raft.Log) error {
			index = entry.Index
			f.Apply(entry)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		for range 1100 {
			index++
			apply(t, f, index, fsm.Batch{Format: 2, Commands: []registry.Command{registry.Noop{}}})
		}
		marks[name] = f.HashMarks()
		if err := f.View(func(v *store.View) error {
			for _, drain := range v.Drains() {
				finish = append(finish, drain)
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		apply(t, f, index+1, fsm.Batch{Format: 2, Origin: "new-00000001", Epoch: 1, Number: 1, Commands: finish})
		if err := f.View(func(v *store.View) error {
			hashes[name] = v.Hash()
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		apply(t, f, index+2, fsm.Batch{Format: 2, Commands: []registry.Command{registry.Noop{}}})
		if !slices.Contains(f.HashMarks(), fsm.HashMark{Index: index + 2, Hash: hashes[name]}) {
			t.Errorf("after the drain, %s has the hashes %v", name, f.HashMarks())
		}
	}
	if len(finish) != 1 {
		t.Fatalf("drains to finish: %v, want the one of a", finish)
	}
	if len(marks["a"]) == 0 || len(marks["b"]) != 0 {
		t.Errorf("hashes to compare: %v", marks)
	}
	if hashes["a"] != hashes["b"] {
		t.Errorf("after the drain the states have the hashes %x", hashes)
	}
}

// recordedAnswer decodes what the peer answered when the release of this test was recorded, and
// reports whether that is known.
func recordedAnswer(t *testing.T, path string, into any) bool {
	t.Helper()
	release := strings.Split(t.Name(), "/")[1]
	for line := range strings.Lines(string(mustRead(t, filepath.Join("testdata", release, "answers.txt")))) {
		if answer, found := strings.CutPrefix(line, path+" "); found {
			if err := json.Unmarshal([]byte(answer), into); err != nil {
				t.Fatal(err)
			}
			return true
		}
	}
	return false
}

// TestIdentity reads who the peer is, whom it knows, and how it voted, and stores the same again.
func TestIdentity(t *testing.T) {
	eachPeer(t, func(t *testing.T, path string) {
		file := func(name string) string { return string(mustRead(t, filepath.Join(path, name))) }
		identityBefore, addressesBefore := file("node.json"), file("peers.json")
		d, err := datadir.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		id, found, err := d.LoadIdentity()
		if err != nil || !found {
			t.Fatal(found, err)
		}
		if id.ClusterID == "" || id.Epoch == 0 || id.NodeID == "" {
			t.Errorf("identity %+v of %s", id, identityBefore)
		}
		addresses, err := d.LoadAddresses()
		if err != nil || len(addresses) != 2 {
			t.Errorf("addresses %v of %s: %v", addresses, addressesBefore, err)
		}
		for _, a := range addresses {
			if a.Peer == "" || a.Gossip == "" || a.Epoch == 0 {
				t.Errorf("address %+v of %s", a, addressesBefore)
			}
		}
		for _, name := range []string{"node.json", "peers.json"} { // so that both are written
			if err := os.Remove(filepath.Join(path, name)); err != nil {
				t.Fatal(err)
			}
		}
		if err := errors.Join(d.SaveIdentity(id), d.SaveAddresses(addresses)); err != nil {
			t.Fatal(err)
		}
		if after := file("node.json"); after != identityBefore {
			t.Errorf("identity is stored as %s, and was %s", after, identityBefore)
		}
		if after := file("peers.json"); after != addressesBefore {
			t.Errorf("addresses are stored as %s, and were %s", after, addressesBefore)
		}

		database := filepath.Join(path, "raft", "raft.db")
		before := stableRecord(t, database)
		log, err := d.OpenLog(raftlog.Config{OnFatal: func(err error) { t.Error(err) }})
		if err != nil {
			t.Fatal(err)
		}
		stable := log.Found().Stable
		if stable.NodeID != id.NodeID || stable.Epoch != id.Epoch || stable.Term == 0 || stable.VoteTerm == 0 || stable.VoteFor == "" {
			t.Errorf("vote %+v of %s", stable, before)
		}
		term := []byte("CurrentTerm")
		err = errors.Join(log.SetUint64(term, stable.Term+1), log.SetUint64(term, stable.Term), log.Close())
		if err != nil {
			t.Fatal(err)
		}
		if after := stableRecord(t, database); after != before {
			t.Errorf("the vote is stored as %s, and was %s", after, before)
		}
	})
}

// stableRecord returns the row in which a peer keeps its term and its vote.
func stableRecord(t *testing.T, path string) (record string) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := db.View(func(tx *bbolt.Tx) error {
		record = string(tx.Bucket([]byte("conf")).Get([]byte("lookupd.peer")))
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return record
}

// TestSecrets loads the files that peers share.
func TestSecrets(t *testing.T) {
	eachRelease(t, "secrets.tgz", func(t *testing.T, path string) {
		dir := filepath.Join(unpack(t, path), "secrets")
		in := func(name string) string { return filepath.Join(dir, name) }
		info, err := os.Stat(in("peer.pem"))
		if err != nil {
			t.Fatal(err)
		}
		made := info.ModTime() // the certificates end some day
		peer, err := secrets.Files{Certificate: in("peer.pem"), Key: in("peer-key.pem"), Authorities: in("ca.pem")}.Load(made)
		if err != nil {
			t.Fatal(err)
		}
		if got := peer.Name().String(); got != "lookupd://lookupd/peer" {
			t.Errorf("the certificate is of %s", got)
		}
		if _, err := (secrets.ServerFiles{Certificate: in("http.pem"), Key: in("http-key.pem")}).Load(made); err != nil {
			t.Error(err)
		}
		keys, err := secrets.LoadGossipKeys(in("gossip.key"))
		if err != nil || len(keys) != 1 || len(keys[0]) != 32 {
			t.Errorf("gossip keys %d: %v", len(keys), err)
		}
		renewed, err := secrets.Renew(dir, made)
		if err != nil || !slices.Contains(renewed, "peer.pem") {
			t.Errorf("renewed %v: %v", renewed, err)
		}
	})
}
