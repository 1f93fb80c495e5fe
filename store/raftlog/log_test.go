package raftlog_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/lookupd/lookupd/store/raftlog"
)

// openLog opens the log in a directory, or makes one that belongs to a peer, and fails
// the test if the log reports anything.
func openLog(t *testing.T, dir string) *raftlog.Log {
	t.Helper()
	return openWith(t, dir, raftlog.Config{OnFatal: func(err error) { t.Errorf("fatal: %v", err) }})
}

func openWith(t *testing.T, dir string, cfg raftlog.Config) *raftlog.Log {
	t.Helper()
	path, found := dir+"/raft.db", raftlog.Contents{}
	if _, err := os.Stat(path); err == nil {
		found, err = raftlog.Check(path)
		must(t, err)
	}
	l, err := raftlog.Open(path, found, cfg)
	must(t, err)
	t.Cleanup(func() { l.Close() })
	must(t, l.SetOwner("a-00000001", 0, 1))
	return l
}

func command(index, term uint64, data string) *raft.Log {
	return &raft.Log{Index: index, Term: term, Type: raft.LogCommand, Data: []byte(data)}
}

// fill appends entries first to last of the term, with data of growing length,
// and stores the term as the current one.
func fill(t testing.TB, l *raftlog.Log, term, first, last uint64) {
	t.Helper()
	must(t, l.SetUint64([]byte("CurrentTerm"), term))
	var entries []*raft.Log
	for i := first; i <= last; i++ {
		entries = append(entries, command(i, term, fmt.Sprintf("%0*d", 1+i%300, i)))
	}
	must(t, l.StoreLogs(entries))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Before a snapshot that raft installs there may be entries that were never committed.
// Nobody may be sent one, also not from raft's cache.
func TestNothingBeforeAnInstalledSnapshotIsRead(t *testing.T) {
	l := openLog(t, t.TempDir())
	cache, err := raft.NewLogCache(128, l)
	must(t, err)
	for i := uint64(1); i <= 100; i++ {
		must(t, cache.StoreLog(command(i, 2, "never committed")))
	}
	if !cache.IsMonotonic() {
		t.Fatal("raft would leave the entries there")
	}
	must(t, cache.DeleteRange(1, 100)) // as raft does then
	must(t, cache.StoreLog(command(501, 5, "committed")))
	for _, log := range []raft.LogStore{cache, l} {
		if err := log.GetLog(50, &raft.Log{}); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("%T, entry 50: %v", log, err)
		}
		if first, err := log.FirstIndex(); err != nil || first != 501 {
			t.Errorf("%T begins at entry %d, %v", log, first, err)
		}
	}
}

// A crash may come between a snapshot's installation and the removal of the log, and
// earlier versions left entries there.
func TestRemoveReplaced(t *testing.T) {
	type run struct{ term, first, last uint64 }
	for _, c := range []struct {
		name        string
		log         []run
		snapshot    raftlog.Position
		first, last uint64
	}{
		{name: "no snapshot", log: []run{{1, 1, 100}}, first: 1, last: 100},
		{name: "empty", snapshot: raftlog.Position{Term: 2, Index: 50}},
		{name: "of this peer", log: []run{{1, 1, 60}, {2, 61, 100}}, snapshot: raftlog.Position{Term: 1, Index: 60}, first: 1, last: 100},
		{name: "of this peer, at the end", log: []run{{1, 1, 100}}, snapshot: raftlog.Position{Term: 1, Index: 100}, first: 1, last: 100},
		{name: "log goes on behind it", log: []run{{2, 61, 100}}, snapshot: raftlog.Position{Term: 1, Index: 60}, first: 61, last: 100},
		{name: "log ends before it", log: []run{{1, 1, 100}}, snapshot: raftlog.Position{Term: 3, Index: 501}},
		{name: "only one entry before it", log: []run{{1, 1, 1}}, snapshot: raftlog.Position{Term: 3, Index: 501}},
		{name: "another entry at its end", log: []run{{1, 1, 40}, {2, 41, 100}}, snapshot: raftlog.Position{Term: 3, Index: 60}},
		{name: "gap", log: []run{{1, 1, 64}, {5, 1001, 1002}}, snapshot: raftlog.Position{Term: 4, Index: 1000}, first: 1001, last: 1002},
		{name: "no gap, but another term", log: []run{{4, 1, 60}, {3, 61, 70}}, snapshot: raftlog.Position{Term: 3, Index: 60}, first: 61, last: 70},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := t.TempDir()
			l := openLog(t, d)
			for _, r := range c.log {
				fill(t, l, r.term, r.first, r.last)
			}
			must(t, l.Close())
			l = openLog(t, d)
			for range 2 {
				must(t, l.RemoveReplaced(c.snapshot))
				first, err := l.FirstIndex()
				must(t, err)
				last, err := l.LastIndex()
				must(t, err)
				if first != c.first || last != c.last {
					t.Errorf("entries %d to %d stay, want %d to %d", first, last, c.first, c.last)
				}
			}
		})
	}
}

func TestLogKeepsEntriesAndValues(t *testing.T) {
	d := t.TempDir()
	l := openLog(t, d)
	fill(t, l, 3, 1, 500)
	must(t, l.SetUint64([]byte("LastVoteTerm"), 3))
	must(t, l.Set([]byte("LastVoteCand"), []byte("value")))
	must(t, l.DeleteRange(1, 100))
	must(t, l.DeleteRange(450, 500))
	for range 2 {
		first, err := l.FirstIndex()
		must(t, err)
		last, err := l.LastIndex()
		must(t, err)
		if first != 101 || last != 449 {
			t.Fatalf("log holds %d to %d", first, last)
		}
		term, index, err := l.LastTermIndex()
		if err != nil || term != 3 || index != 449 {
			t.Fatalf("last entry %d of term %d, %v", index, term, err)
		}
		var entry raft.Log
		must(t, l.GetLog(200, &entry))
		if want := fmt.Sprintf("%0*d", 201, 200); entry.Index != 200 || string(entry.Data) != want {
			t.Fatalf("entry %d: %q", entry.Index, entry.Data)
		}
		current, err := l.GetUint64([]byte("CurrentTerm"))
		if err != nil || current != 3 {
			t.Fatalf("current term %d, %v", current, err)
		}
		value, err := l.Get([]byte("LastVoteCand"))
		if err != nil || string(value) != "value" {
			t.Fatalf("value %q, %v", value, err)
		}
		must(t, l.Close())
		must(t, l.Close())
		l = openLog(t, d)
	}
}

func TestLogErrorsPassUnchanged(t *testing.T) {
	l := openLog(t, t.TempDir())
	if err := l.GetLog(7, &raft.Log{}); err != raft.ErrLogNotFound { //nolint:errorlint // raft compares so
		t.Errorf("absent entry: %v", err)
	}
	for _, key := range []string{"CurrentTerm", "LastVoteTerm"} {
		if _, err := l.GetUint64([]byte(key)); err != raftboltdb.ErrKeyNotFound { //nolint:errorlint // raft compares the text
			t.Errorf("absent %s: %v", key, err)
		}
	}
	for _, key := range []string{"LastVoteCand", "other"} {
		if _, err := l.Get([]byte(key)); err != raftboltdb.ErrKeyNotFound { //nolint:errorlint // raft compares the text
			t.Errorf("absent %s: %v", key, err)
		}
	}
	if term, index, err := l.LastTermIndex(); term != 0 || index != 0 || err != nil {
		t.Errorf("empty log: %d, %d, %v", term, index, err)
	}
	must(t, l.Close())
	if err := l.StoreLog(command(1, 1, "x")); !errors.Is(err, bbolterrors.ErrDatabaseNotOpen) {
		t.Errorf("after Close: %v", err)
	}
	if err := l.GetLog(1, &raft.Log{}); !errors.Is(err, bbolterrors.ErrDatabaseNotOpen) {
		t.Errorf("after Close: %v", err)
	}
}

func TestLogChecksumTravelsWithTheEntry(t *testing.T) {
	leader, follower := openLog(t, t.TempDir()), openLog(t, t.TempDir())
	entries := []*raft.Log{command(1, 1, "one"), command(2, 1, ""), {Index: 3, Term: 1, Type: raft.LogNoop}}
	must(t, leader.StoreLogs(entries))
	for _, entry := range entries {
		if len(entry.Extensions) == 0 {
			t.Fatalf("entry %d got no checksum", entry.Index)
		}
	}
	must(t, follower.StoreLogs(entries))
	var got raft.Log
	must(t, follower.GetLog(2, &got))
	if !bytes.Equal(got.Extensions, entries[1].Extensions) {
		t.Errorf("checksum %x became %x", entries[1].Extensions, got.Extensions)
	}
}

func TestLogRefusesWhatArrivesDamaged(t *testing.T) {
	damage := map[string]func(*raft.Log){
		"data":       func(e *raft.Log) { e.Data[0] ^= 1 },
		"index":      func(e *raft.Log) { e.Index++ },
		"term":       func(e *raft.Log) { e.Term++ },
		"type":       func(e *raft.Log) { e.Type = raft.LogNoop },
		"checksum":   func(e *raft.Log) { e.Extensions[4] ^= 1 },
		"cut":        func(e *raft.Log) { e.Extensions = e.Extensions[:3] },
		"new format": func(e *raft.Log) { e.Extensions[0] = 9 },
	}
	for name, change := range damage {
		t.Run(name, func(t *testing.T) {
			leader, follower := openLog(t, t.TempDir()), openLog(t, t.TempDir())
			entries := []*raft.Log{command(1, 1, "one"), command(2, 1, "two")}
			must(t, leader.StoreLogs(entries))
			change(entries[1])
			if err := follower.StoreLogs(entries); !errors.Is(err, raftlog.ErrChecksum) {
				t.Fatalf("stored: %v", err)
			}
			if last, err := follower.LastIndex(); last != 0 || err != nil {
				t.Errorf("last index %d, %v: something was stored", last, err)
			}
			must(t, follower.StoreLog(command(1, 1, "one")))
		})
	}
}

func TestVoteIsOneValue(t *testing.T) {
	term, candidate := []byte("LastVoteTerm"), []byte("LastVoteCand")
	d := t.TempDir()
	l := openLog(t, d)
	vote := func(l *raftlog.Log) string {
		t.Helper()
		n, err := l.GetUint64(term)
		must(t, err)
		c, err := l.Get(candidate)
		must(t, err)
		return fmt.Sprintf("%d %s", n, c)
	}
	if err := l.Set(candidate, []byte("a")); err == nil {
		t.Error("a candidate without a term was stored")
	}
	must(t, l.SetUint64(term, 4))
	must(t, l.Set(candidate, []byte("a")))
	must(t, l.SetUint64(term, 5))
	if got := vote(l); got != "4 a" {
		t.Errorf("between the two writes: %s", got)
	}
	must(t, l.Close()) // a crash between the two

	l = openLog(t, d)
	if got := vote(l); got != "4 a" {
		t.Errorf("after a crash between the two writes: %s", got)
	}
	must(t, l.SetUint64(term, 6))
	must(t, l.Set(candidate, []byte("b")))
	must(t, l.Close())
	if got := vote(openLog(t, d)); got != "6 b" {
		t.Errorf("after both: %s", got)
	}
}

func TestLogTellsHowLongItTook(t *testing.T) {
	d := t.TempDir()
	var took []time.Duration
	l := openWith(t, d, raftlog.Config{
		OnFatal: func(err error) { t.Errorf("fatal: %v", err) },
		Stored:  func(d time.Duration) { took = append(took, d) },
	})
	before, err := l.Size()
	must(t, err)
	must(t, l.StoreLogs([]*raft.Log{{Index: 1, Term: 1, Data: make([]byte, 1<<20)}, {Index: 2, Term: 1}}))
	if err := l.StoreLog(&raft.Log{Index: 3, Term: 1, Extensions: []byte("wrong")}); !errors.Is(err, raftlog.ErrChecksum) {
		t.Error(err)
	}
	if len(took) != 1 || took[0] <= 0 {
		t.Errorf("told %v", took)
	}
	if after, err := l.Size(); err != nil || after < before+1<<20 {
		t.Errorf("%d bytes, then %d: %v", before, after, err)
	}
}

// Other peers refuse a peer that reports less than they have seen it store.
func TestLineageCoversTheLogAndItsSnapshot(t *testing.T) {
	t.Parallel()
	l := openLog(t, t.TempDir())
	must(t, l.RemoveReplaced(raftlog.Position{Term: 2, Index: 50}))
	for _, want := range []uint64{50, 51} {
		if got := l.Lineage(); got.Last != want || got.Committed != 50 {
			t.Errorf("Lineage() = %+v, want the last index %d", got, want)
		}
		must(t, l.StoreLog(command(want+1, 2, "x")))
	}
}
