package raftlog

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/lookupd/lookupd/store/lineage"
)

// keyLineage has the lineage of the deleted entries, after a checksum. The rest is derived from the entries.
const keyLineage = "lookupd.lineage"

// Stamp tells an entry from any other with its index and term. It is 0 for the first entry of a cluster.
func Stamp(entry *raft.Log) uint64 {
	if entry.AppendedAt.IsZero() {
		return 0
	}
	return uint64(entry.AppendedAt.UnixNano())
}

// TermOf returns the run that begins with entry. Only Raft's no-op is known to be the first entry of its term.
func TermOf(entry *raft.Log) lineage.Term {
	t := lineage.Term{Number: entry.Term, First: entry.Index}
	if entry.Type == raft.LogNoop {
		t.ID = Stamp(entry)
	}
	return t
}

// Lineage returns the lineage of a log of which only this last entry is known.
func (p Position) Lineage() lineage.Lineage {
	return lineage.Lineage{}.Add(lineage.Term{Number: p.Term, First: p.Index}, p.Index)
}

// lineageHeader binds a saved lineage to the starts that have maintained it. See Stable.FirstEpoch.
func lineageHeader(owner Stable, encoded []byte) string {
	return Checksum(fmt.Appendf(nil, "%d %s", owner.FirstEpoch, encoded))
}

// readLineage returns an empty lineage if none is saved, or if it is damaged or outdated.
func readLineage(from raft.StableStore, owner Stable) (l lineage.Lineage, err error) {
	value, err := from.Get([]byte(keyLineage))
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return l, nil
	}
	if size := min(len(Checksum(nil)), len(value)); lineageHeader(owner, value[size:]) == string(value[:size]) {
		l, _ = lineage.Parse(value[size:])
	}
	return l, err
}

// Lineage returns the history that the log holds together with the latest snapshot.
func (c Contents) Lineage(snapshot Position) lineage.Lineage {
	l := c.Compacted.Until(snapshot.Index)
	hasSnapshotEnd := c.Logged.At(snapshot.Index).Number == snapshot.Term
	if !hasSnapshotEnd {
		l = l.Extend(snapshot.Lineage())
	}
	if hasSnapshotEnd || c.First.Index == snapshot.Index+1 { // Otherwise RemoveReplaced empties the log.
		l = l.Extend(c.Logged)
	}
	l.Committed = snapshot.Index
	if c.Commit.Fits(l) {
		l.Committed = max(l.Committed, c.Commit.Index)
	}
	return l
}

// Lineage returns the history that the log holds. It is valid once RemoveReplaced has run, and does no I/O.
func (l *Log) Lineage() lineage.Lineage {
	l.lineageMu.Lock()
	defer l.lineageMu.Unlock()
	return l.lineage
}

func (l *Log) updateLineage(change func(*lineage.Lineage)) lineage.Lineage {
	l.lineageMu.Lock()
	defer l.lineageMu.Unlock()
	change(&l.lineage)
	return l.lineage
}

// Snapshotted must be called for each new snapshot. One that ends after the last commit comes from a leader and
// replaces the log. offered is the lineage of that leader.
func (l *Log) Snapshotted(end Position, offered lineage.Lineage) error {
	if end.Index <= l.Lineage().Committed {
		return nil
	}
	l.updateLineage(func(own *lineage.Lineage) {
		*own = own.Until(own.Committed)
		if offered.At(end.Index).Number == end.Term {
			*own = own.Extend(offered.Until(end.Index))
		}
		*own = own.Extend(end.Lineage())
		own.Committed = end.Index
	})
	return l.saveLineage()
}

// saveLineage stores the committed part of the lineage, unless it has no new term. The transaction would delay the next
// entries, and on a slow disk that can cost the leader its lease.
func (l *Log) saveLineage() error {
	l.mu.Lock()
	owner, saved := l.stable, l.savedTerm
	l.mu.Unlock()
	own := l.Lineage()
	last := own.At(own.Committed)
	if last == saved {
		return nil
	}
	encoded := own.Until(own.Committed).Append(nil)
	err := l.guard.run("store the lineage", func() error {
		return l.backend.Set([]byte(keyLineage), append([]byte(lineageHeader(owner, encoded)), encoded...))
	})
	if err == nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.savedTerm = last
	}
	return err
}
