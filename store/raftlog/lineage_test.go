package raftlog_test

import (
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/store/lineage"
	"github.com/lookupd/lookupd/store/raftlog"
)

// elect appends a leader's no-op at first, and commands up to last. It returns the run that they form.
func elect(t *testing.T, l *raftlog.Log, term, first, last uint64) lineage.Term {
	t.Helper()
	at := time.Unix(1e9, int64(term))
	must(t, l.StoreLog(&raft.Log{Index: first, Term: term, Type: raft.LogNoop, AppendedAt: at}))
	fill(t, l, term, first+1, last)
	return lineage.Term{Number: term, First: first, ID: uint64(at.UnixNano())}
}

// wantLineage checks the lineage of an open log, and the one that its next start finds with a snapshot.
func wantLineage(t *testing.T, l *raftlog.Log, dir string, snapshot raftlog.Position, want lineage.Lineage) {
	t.Helper()
	if got := l.Lineage(); !reflect.DeepEqual(got, want) {
		t.Errorf("the open log has %+v, want %+v", got, want)
	}
	must(t, l.Close())
	l = openLog(t, dir)
	must(t, l.RemoveReplaced(snapshot))
	if got := l.Lineage(); !reflect.DeepEqual(got, want) {
		t.Errorf("the next start has %+v, want %+v", got, want)
	}
}

func TestLineageOutlastsTruncationAndCompaction(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := openLog(t, dir)
	first, second := elect(t, l, 2, 1, 10), elect(t, l, 3, 11, 20)
	elect(t, l, 4, 21, 30)
	l.Commit(16)
	must(t, l.DeleteRange(18, 30))
	third := elect(t, l, 5, 18, 25)
	snapshot := raftlog.Position{Term: 3, Index: 15}
	must(t, l.Snapshotted(snapshot, lineage.Lineage{}))
	must(t, l.DeleteRange(1, 13))
	terms := []lineage.Term{first, second, third}
	wantLineage(t, l, dir, snapshot, lineage.Lineage{Terms: terms, Last: 25, Committed: 16})
}

// On a slow disk, a transaction beside that of the next entries can cost the leader its lease.
func TestLineageIsSavedOnlyBeforeANewTermIsCompacted(t *testing.T) {
	t.Parallel()
	dir, transactions := t.TempDir(), 0
	l := openWith(t, dir, raftlog.Config{Retry: func(run func() error) error { transactions++; return run() }})
	term := elect(t, l, 2, 1, 30)
	snapshot := raftlog.Position{Term: 2, Index: 20}
	l.Commit(20)
	transactions = 0
	must(t, l.Snapshotted(snapshot, lineage.Lineage{}))
	must(t, l.DeleteRange(1, 5))
	l.Commit(25)
	must(t, l.DeleteRange(6, 15))
	if transactions != 3 {
		t.Errorf("a snapshot and two compactions took %d transactions, want 3", transactions)
	}
	wantLineage(t, l, dir, snapshot, lineage.Lineage{Terms: []lineage.Term{term}, Last: 30, Committed: 25})
}

func TestInstalledSnapshotBringsTheLeadersLineage(t *testing.T) {
	t.Parallel()
	leaders := []lineage.Term{{Number: 4, First: 8, ID: 44}, {Number: 6, First: 40, ID: 66}}
	for name, test := range map[string]struct {
		offered lineage.Lineage
		want    []lineage.Term
	}{
		"this release": {lineage.Lineage{Terms: leaders, Last: 70}, leaders},
		"0.6.0":        {lineage.Lineage{}, []lineage.Term{{First: 8}, {Number: 6, First: 50}}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			l := openLog(t, dir)
			own := elect(t, l, 2, 1, 10)
			l.Commit(7)
			snapshot := raftlog.Position{Term: 6, Index: 50}
			must(t, l.Snapshotted(snapshot, test.offered))
			must(t, l.DeleteRange(1, 10))
			terms := append([]lineage.Term{own}, test.want...)
			wantLineage(t, l, dir, snapshot, lineage.Lineage{Terms: terms, Last: 50, Committed: 50})
		})
	}
}

func TestCommitMarkCountsOnlyIfItFitsTheLog(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := openLog(t, dir)
	elect(t, l, 2, 1, 10)
	l.Commit(8)
	found, snapshot := raftlog.Contents{}, raftlog.Position{}
	check := func() uint64 {
		var err error
		found, err = raftlog.Check(dir + "/raft.db")
		must(t, err)
		return found.Lineage(snapshot).Committed
	}
	must(t, l.Close())
	if got := check(); got != 8 {
		t.Fatalf("entry %d is committed, want 8", got)
	}
	for name, change := range map[string]func(*raftlog.CommitMark){
		"a longer log":    func(m *raftlog.CommitMark) { m.Index = 11 },
		"another term":    func(m *raftlog.CommitMark) { m.Term++ },
		"another history": func(m *raftlog.CommitMark) { m.TermID++ },
	} {
		changed := found
		if change(&changed.Commit); changed.Lineage(snapshot).Committed != 0 {
			t.Errorf("the mark of %s counts", name)
		}
	}
	mark, err := os.ReadFile(dir + "/raft.db.commit")
	must(t, err)
	mark[19] = '9'
	must(t, os.WriteFile(dir+"/raft.db.commit", mark, 0o600))
	if got := check(); got != 0 {
		t.Errorf("a damaged mark commits entry %d", got)
	}
}

func TestCommitMarkIsWrittenOnlyIfItChanges(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := openLog(t, dir)
	elect(t, l, 2, 1, 10)
	l.Commit(8)
	l.NoteQuorum(time.UnixMilli(5))
	must(t, os.Truncate(dir+"/raft.db.commit", 0))
	l.Commit(8)
	l.Commit(3)
	l.NoteQuorum(time.UnixMilli(5))
	if mark, err := os.ReadFile(dir + "/raft.db.commit"); err != nil || len(mark) > 0 {
		t.Errorf("the mark is %q, %v", mark, err)
	}
}
