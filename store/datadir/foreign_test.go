package datadir_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
)

// putFile writes a file below dir, with all its directories.
func putFile(t *testing.T, dir, name, text string) (path string) {
	t.Helper()
	path = filepath.Join(dir, name)
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func TestFirstStartAndResetRefuseToReplaceForeignFiles(t *testing.T) {
	t.Parallel()
	for _, name := range []string{
		"state", "state/orders/index", "peers.json", "raft/raft.db", "raft/snapshots/2-9-1.tmp/state.bin",
	} {
		dir := t.TempDir()
		path := putFile(t, dir, name, "precious")
		_, resetErr := datadir.Reset(dir)
		_, openErr := datadir.Open(dir) // A refusal must leave nothing that the next attempt takes for evidence.
		for _, err := range []error{resetErr, openErr} {
			if !errors.Is(err, datadir.ErrForeignFile) || !errors.Is(err, store.ErrRefused) {
				t.Fatalf("%s: got %v", name, err)
			}
		}
		if named, _, _ := strings.Cut(openErr.Error(), ": "); named == dir || !strings.HasPrefix(path, named) {
			t.Errorf("%s: the error does not name the file: %v", name, openErr)
		}
		if text, err := os.ReadFile(path); string(text) != "precious" {
			t.Errorf("%s now has %q, %v", name, text, err)
		}
	}
}

func TestFirstStartRefusesToReplaceAForeignLink(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	must(t, os.Symlink(t.TempDir(), filepath.Join(dir, "state")))
	if _, err := datadir.Open(dir); !errors.Is(err, datadir.ErrForeignFile) {
		t.Errorf("got %v", err)
	}
}

func TestFirstStartAcceptsADirectoryInWhichItLosesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	putFile(t, dir, "nsqd.dat", "precious")
	putFile(t, dir, "raft/notes", "precious")
	putFile(t, dir, "state/provisioned/.keep", "")
	mustStart(t, openDir(t, dir))
}

// An operator who wipes a peer by hand may miss some of its files. The remaining ones are still lookupd's own.
func TestPartlyWipedDirectoryIsNotForeign(t *testing.T) {
	t.Parallel()
	for _, evidence := range []string{"LOCK", "node.json", "raft/raft.db.end", "state/http-address"} {
		dir := t.TempDir()
		putFile(t, dir, evidence, "")
		putFile(t, dir, "state/registry.db", "of an earlier start")
		if _, err := datadir.Reset(dir); err != nil {
			t.Errorf("with %s: %v", evidence, err)
		}
	}
}

func TestAddressesOfAWipedPeerAreNotForeign(t *testing.T) {
	t.Parallel()
	d := openDir(t, t.TempDir())
	must(t, d.SaveAddresses(map[registry.NodeID]datadir.PeerAddress{"b-00000002": {Peer: "b:4162"}}))
	must(t, errors.Join(d.Close(), os.Remove(d.Path("LOCK"))))
	mustStart(t, openDir(t, d.Path()))
}

// putForeignLog writes the log of another program that uses hashicorp/raft, and keeps it open as that program does.
func putForeignLog(t *testing.T, dir string) {
	t.Helper()
	log, err := raftboltdb.NewBoltStore(putFile(t, dir, "raft/raft.db", ""))
	must(t, err)
	t.Cleanup(func() { log.Close() })
	must(t, log.SetUint64([]byte("CurrentTerm"), 2))
}

func TestCommonFileNamesAreNoEvidenceOfAPeer(t *testing.T) {
	t.Parallel()
	for name, put := range map[string]func(dir string){
		"node.json":    func(dir string) { putFile(t, dir, "node.json", `{"run_list":["web"]}`) },
		"raft/raft.db": func(dir string) { putForeignLog(t, dir); putFile(t, dir, "LOCK", "") },
	} {
		dir := t.TempDir()
		put(dir)
		_, resetErr := datadir.Reset(dir)
		_, offlineErr := datadir.OpenOffline(dir)
		_, openErr := datadir.Open(dir)
		for _, err := range []error{resetErr, offlineErr, openErr} {
			if !errors.Is(err, datadir.ErrForeignFile) || !strings.Contains(err.Error(), filepath.Join(dir, name)) {
				t.Errorf("%s: got %v", name, err)
			}
		}
	}
}

func TestResetMovesAPeersLogBesideAnyIdentity(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := openDir(t, dir)
	_, l := mustStart(t, d)
	must(t, errors.Join(l.Close(), d.Close(), os.Remove(dir+"/LOCK"), os.RemoveAll(dir+"/raft/raft.db.end")))
	putFile(t, dir, "node.json", `{"run_list":["web"]}`)
	_, err := datadir.Reset(dir)
	must(t, err)
}

func TestResetRefusesARunningPeerWhoseLockFileIsDeleted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	mustStart(t, openDir(t, dir))
	must(t, os.Remove(dir+"/LOCK"))
	if _, err := datadir.Reset(dir); !errors.Is(err, datadir.ErrLocked) {
		t.Errorf("got %v", err)
	}
}
