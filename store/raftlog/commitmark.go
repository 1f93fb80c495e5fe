package raftlog

import (
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/store/lineage"
)

const (
	commitMarkSuffix = ".commit"
	// commitSyncDelay is how long a commit mark may be lost in a power cut. It outlasts the process at once.
	commitSyncDelay = time.Second
)

// CommitMark is a file beside the log that names the last entry that the peer has seen committed. Raft itself forgets
// that at each start. The mark is a lower bound, so one that is outdated, damaged or missing only protects less.
type CommitMark struct {
	Index, Term, TermID uint64
	// QuorumAt is when the peer last had a quorum while a member was absent, in Unix milliseconds, or 0.
	QuorumAt int64
}

// Fits reports whether the mark names an entry of a log.
func (m CommitMark) Fits(l lineage.Lineage) bool {
	t := l.At(m.Index)
	return t.Number > 0 && t.Number == m.Term && t.ID == m.TermID
}

// encode returns a line of fixed width, so that a mark can overwrite the previous one in place.
func (m CommitMark) encode(firstEpoch uint64) []byte {
	text := fmt.Appendf(nil, "%020d %020d %020d %020d %020d", m.Index, m.Term, m.TermID, m.QuorumAt, firstEpoch)
	return fmt.Appendf(text, " %s\n", Checksum(text))
}

// readCommitMark returns the zero mark unless the file is sound and was written since the owner's FirstEpoch.
func readCommitMark(logPath string, owner Stable) (m CommitMark) {
	file, err := os.OpenFile(logPath+commitMarkSuffix, os.O_RDONLY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return m
	}
	defer file.Close()
	text := make([]byte, len(m.encode(0)))
	_, _ = io.ReadFull(file, text) // The comparison below finds every failure.
	_, _ = fmt.Sscanf(string(text), "%d %d %d %d", &m.Index, &m.Term, &m.TermID, &m.QuorumAt)
	if string(text) != string(m.encode(owner.FirstEpoch)) {
		return CommitMark{}
	}
	return m
}

// commitMarkWriter keeps the file open, because every commit raises the mark. It ignores failures.
type commitMarkWriter struct {
	mu         sync.Mutex
	file       *os.File // Without a file, all calls on it fail.
	firstEpoch uint64
	mark       CommitMark
	sync       *time.Timer // sync is not nil while a commit waits for its fsync.
}

func (w *commitMarkWriter) open(logPath string, owner Stable, found CommitMark) {
	w.close()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.file, _ = os.OpenFile(logPath+commitMarkSuffix, os.O_WRONLY|os.O_CREATE|syscall.O_NOFOLLOW, fileMode)
	w.firstEpoch, w.mark = owner.FirstEpoch, found
}

// write stores what edit makes of the mark, unless that changes nothing.
func (w *commitMarkWriter) write(edit func(*CommitMark)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	before := w.mark
	if edit(&w.mark); w.mark == before || w.file == nil {
		return
	}
	_, _ = w.file.WriteAt(w.mark.encode(w.firstEpoch), 0)
	if w.mark.Index != before.Index && w.sync == nil {
		w.sync = time.AfterFunc(commitSyncDelay, w.flush)
	}
}

// flush makes the mark durable. It does not hold the lock meanwhile, so that no commit waits for the disk.
func (w *commitMarkWriter) flush() {
	w.mu.Lock()
	file, pending := w.file, w.sync
	w.sync = nil
	w.mu.Unlock()
	if pending != nil {
		pending.Stop()
		_ = file.Sync()
	}
}

func (w *commitMarkWriter) close() {
	w.flush()
	w.mu.Lock()
	defer w.mu.Unlock()
	_ = w.file.Close()
	w.file = nil
}

// Commit records that the entry at index is committed. Only one goroutine may call it.
func (l *Log) Commit(index uint64) {
	now := l.updateLineage(func(own *lineage.Lineage) { own.Committed = max(own.Committed, min(index, own.Last)) })
	t := now.At(now.Committed)
	l.commitMark.write(func(m *CommitMark) { m.Index, m.Term, m.TermID = now.Committed, t.Number, t.ID })
}

// NoteQuorum sets CommitMark.QuorumAt. An earlier time replaces a later one, because the clock may have been corrected.
func (l *Log) NoteQuorum(at time.Time) {
	l.commitMark.write(func(m *CommitMark) { m.QuorumAt = at.UnixMilli() })
}
