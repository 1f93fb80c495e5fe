package datadir_test

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/raftlog"
)

// TestBadInputs covers problems of a data directory that take more than one step to set up.
func TestBadInputs(t *testing.T) {
	for name, test := range map[string]func(*testing.T){
		"B3 snapshot of another cluster":       foreignSnapshot,
		"C4 absent directory is made private":  madePrivate,
		"C5 second process":                    secondProcess,
		"D3 one bad meta page":                 badMetaPages,
		"D4 bad freelist and branch pages":     badTreePages,
		"D8 half-written snapshot is removed":  halfWrittenSnapshots,
		"D10 older copies":                     olderCopies,
		"D11 links inside are not followed":    linksInside,
		"D15 another layout":                   anotherLayout,
		"D13 torn first write of the log":      tornFirstWrite,
		"D13 log torn before an identity knew": tornUnderIdentity,
	} {
		t.Run(name, test)
	}
}

// Kinds of bbolt's pages.
const (
	branchPage   = 0x01
	freelistPage = 0x10
)

// badTreePages spoils pages that bbolt follows without looking, and would panic
// on.
func badTreePages(t *testing.T) {
	found, refused := map[byte]int{}, map[byte]int{}
	d, _ := usedDir(t)
	path := d.Path("raft", "raft.db")
	good, err := os.ReadFile(path)
	must(t, err)
	for i := range len(good) / pageSize {
		kind := page(good, i)[8]
		if kind != branchPage && kind != freelistPage {
			continue
		}
		found[kind]++
		bad := append([]byte(nil), good...)
		for j := 16; j < pageSize; j++ {
			page(bad, i)[j] ^= 0xa5
		}
		must(t, os.WriteFile(path, bad, 0o600))
		switch _, err := reopen(t, d); {
		case errors.Is(err, store.ErrDamaged):
			refused[kind]++
		case err != nil: // a page that is not in use does not matter
			t.Errorf("page %d of kind %#x: %v", i, kind, err)
		}
	}
	if refused[branchPage] == 0 {
		t.Errorf("pages by kind: %v, refused: %v", found, refused)
	}
}

// tornUnderIdentity: once a start is noted, a log that looks new is a lost one.
func tornUnderIdentity(t *testing.T) {
	d, _ := usedDir(t)
	must(t, os.Truncate(d.Path("raft", "raft.db"), int64(pageSize)))
	if _, _, _, err := start(d, raftlog.Config{}); !errors.Is(err, store.ErrDamaged) && !errors.Is(err, store.ErrRefused) {
		t.Errorf("got %v", err)
	} else if !strings.Contains(err.Error(), "raft") {
		t.Errorf("%v does not name the file", err)
	}
}

// anotherLayout: what an early build stored is not damaged, and may be the only copy.
func anotherLayout(t *testing.T) {
	base := t.TempDir()
	unpack := exec.Command("tar", "xzf", "../../test/released/testdata/b65b787/data.tgz", "-C", base)
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	d := openDir(t, filepath.Join(base, "data"))
	before, err := os.ReadFile(d.Path("raft", "raft.db"))
	must(t, err)
	for what, spoil := range map[string]func() error{
		"whole":             func() error { return nil },
		"without node.json": func() error { return os.Remove(d.Path("node.json")) },
	} {
		must(t, spoil())
		if _, _, _, err := start(d, raftlog.Config{}); !errors.Is(err, store.OldLayoutError{}) || errors.Is(err, store.ErrDamaged) {
			t.Errorf("%s: %v", what, err)
		}
		if after, err := os.ReadFile(d.Path("raft", "raft.db")); err != nil || !bytes.Equal(after, before) {
			t.Errorf("%s: the log has changed: %v", what, err)
		}
	}
}
