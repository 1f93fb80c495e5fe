package datadir_test

import (
	"encoding/binary"
	"errors"
	"os"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
	"github.com/lookupd/lookupd/store/raftlog"
)

// hideNewestEntries lowers the element count of the root page of the log's bucket by one. The file remains valid
// for bbolt, which takes the pages that are no longer referenced for free ones.
func hideNewestEntries(t *testing.T, d *datadir.Dir) {
	t.Helper()
	path := d.Path("raft", "raft.db")
	root := rootPage(t, path, func(tx *bbolt.Tx) *bbolt.Bucket { return tx.Bucket([]byte("logs")) })
	file, err := os.ReadFile(path)
	must(t, err)
	const countOffset = 10
	count := page(file, root)[countOffset:]
	binary.NativeEndian.PutUint16(count, binary.NativeEndian.Uint16(count)-1)
	must(t, os.WriteFile(path, file, 0o600))
}

func TestHiddenEntriesAreDetected(t *testing.T) {
	for name, history := range map[string]func(*testing.T, *datadir.Dir){
		"written during the latest run": func(*testing.T, *datadir.Dir) {},
		"after a run that only saw a new term": func(t *testing.T, d *datadir.Dir) {
			_, l := mustStart(t, d)
			must(t, l.SetUint64([]byte("CurrentTerm"), 6))
			must(t, l.Close())
		},
	} {
		t.Run(name, func(t *testing.T) {
			d, _ := usedDir(t)
			history(t, d)
			hideNewestEntries(t, d)
			if entries, err := reopen(t, d); !errors.Is(err, store.ErrDamaged) {
				t.Errorf("got %d entries and %v, want ErrDamaged", len(entries), err)
			}
		})
	}
}

func TestCompactionKeepsTheEndMark(t *testing.T) {
	d, _ := usedDir(t)
	_, l := mustStart(t, d)
	must(t, l.DeleteRange(1, 1499))
	must(t, l.Close())
	if found, err := raftlog.Check(d.Path("raft", "raft.db")); err != nil || found.Marked != 1500 {
		t.Errorf("got %+v and %v, want a mark at 1500", found, err)
	}
}

func TestEndMarkAcceptsSoundLogs(t *testing.T) {
	mark := func(d *datadir.Dir) string { return d.Path("raft", "raft.db.end") }
	for name, history := range map[string]func(*testing.T, *datadir.Dir){
		"crash after a new leader truncated the log": func(t *testing.T, d *datadir.Dir) {
			_, l := mustStart(t, d)
			fill(t, l, 6, 1501, 1600)
			must(t, l.SetUint64([]byte("CurrentTerm"), 7))
			must(t, l.DeleteRange(1550, 1600))
			must(t, l.Close())
		},
		"truncated by a release that does not maintain the mark": func(t *testing.T, d *datadir.Dir) {
			before, err := os.ReadFile(mark(d))
			must(t, err)
			_, l := mustStart(t, d)
			must(t, l.SetUint64([]byte("CurrentTerm"), 6))
			must(t, l.DeleteRange(1400, 1500))
			must(t, l.Close())
			must(t, os.WriteFile(mark(d), before, 0o600))
		},
		"mark missing": func(t *testing.T, d *datadir.Dir) { must(t, os.Remove(mark(d))) },
		"mark damaged": func(t *testing.T, d *datadir.Dir) {
			text, err := os.ReadFile(mark(d))
			must(t, err)
			text[10] = '9' // This raises the index.
			must(t, os.WriteFile(mark(d), text, 0o600))
		},
		"mark of another peer": func(t *testing.T, d *datadir.Dir) {
			other := openDir(t, t.TempDir())
			_, l := mustStart(t, other)
			fill(t, l, 5, 1, 1600)
			must(t, l.Close())
			must(t, os.Rename(mark(other), mark(d)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			d, _ := usedDir(t)
			history(t, d)
			if _, err := reopen(t, d); err != nil {
				t.Error(err)
			}
		})
	}
}
