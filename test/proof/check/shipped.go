package check

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/model/reference"
	"github.com/lookupd/lookupd/test/proof/history"
	"github.com/lookupd/lookupd/test/proof/witness"
)

// Replay checks a round of peers without the witness. Each HTTP response must match the log at its index, and no index
// may be below one that was returned before the request. Responses over V1 carry no index, so they are not checked,
// and neither are the fallback responses that depend on them.
func Replay(h *history.History, l *Log) Verdict {
	v := Verdict{Violations: slices.Clone(l.Problems)}
	ops := slices.DeleteFunc(slices.Clone(h.Ops), func(op *history.Op) bool {
		return op.Session != 0 || isFallback(op)
	})
	l.resolveConditions()
	l.annotate()
	floors := h.Floors()
	v.replay(h, ops, l, func(op *history.Op, r *reference.Registry, _ int) {
		if op.Kind.Reads() {
			v.judgeRead(r, op)
		} else {
			v.judgeWrite(op, l, floors[op])
		}
	})
	v.realTime(h)
	return v
}

// ReadDisks reads the log from the data directories of stopped peers, up to the highest index that a response names.
// Later entries may not be committed. It fails if the peers have compacted their logs.
func ReadDisks(h *history.History, dataDirs []string) (*Log, error) {
	var committed uint64
	for _, op := range h.Ops {
		if op.Answered() {
			committed = max(committed, op.Index)
		}
	}
	l, entries := &Log{Labels: map[registry.SessionID]string{}}, map[uint64]witness.Entry{}
	for _, dir := range dataDirs {
		if err := l.addDisk(dir, committed, entries); err != nil {
			return nil, fmt.Errorf("%s: %w", dir, err)
		}
	}
	if uint64(len(entries)) != l.Last {
		return nil, fmt.Errorf("the peers have only %d of %d log entries: use shorter rounds", len(entries), l.Last)
	}
	return l, l.decode(entries)
}

// addDisk adds one peer's log up to an index, and notes where it contradicts the entries of other peers.
func (l *Log) addDisk(dataDir string, upTo uint64, entries map[uint64]witness.Entry) (err error) {
	db, err := openLog(dataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	for index := uint64(1); index <= upTo; index++ {
		var e raft.Log
		if err := db.GetLog(index, &e); errors.Is(err, raft.ErrLogNotFound) {
			continue
		} else if err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}
		entry := witness.Entry{Index: index, Term: e.Term, Kind: uint8(e.Type), Data: e.Data}
		if other, ok := entries[index]; ok && !same(other, entry) {
			l.problem("%s holds another entry at index %d than another peer", filepath.Base(dataDir), index)
			return nil
		}
		entries[index], l.Last = entry, max(l.Last, index)
	}
	return nil
}
