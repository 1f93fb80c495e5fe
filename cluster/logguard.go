package cluster

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/store/raftlog"
)

// guardedLog keeps a leader from overwriting entries that this peer has applied. Raft would let it, because it assumes
// that every leader has all committed entries. If the majority has forgotten some, this log may have the only copy.
type guardedLog struct {
	*raftlog.Log
	state   *fsm.FSM
	onFatal func(error)
}

// DeleteRange implements raft.LogStore. Raft deletes from the first entry on after a snapshot, and from a later one
// only if that conflicts with the leader's.
func (l guardedLog) DeleteRange(first, last uint64) error {
	start, err := l.FirstIndex()
	if err != nil {
		return err
	}
	if start == 0 || first <= start || !l.isApplied(first) {
		return l.Log.DeleteRange(first, last)
	}
	err = fmt.Errorf("%w: it has applied entry %d, but the leader has another one", ErrAhead, first)
	l.onFatal(err)
	return err
}

// isApplied reports whether the state is known to include the log's entry at index. If the log has the latest applied
// entry, it also has the same ones before it.
func (l guardedLog) isApplied(index uint64) bool {
	applied, term := l.state.Applied()
	var latest raft.Log
	return index <= applied && l.GetLog(applied, &latest) == nil && latest.Term == term
}
