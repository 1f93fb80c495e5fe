package cluster

import (
	"encoding/binary"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/store/lineage"
	"github.com/lookupd/lookupd/store/raftlog"
)

// claim describes the sender's log in a request of Raft. It travels in the deprecated field for the sender's address,
// which no release reads: a zero byte, with which no address begins, then previous, and then the lineage.
type claim struct {
	log      lineage.Lineage
	previous uint64 // previous is the stamp of the entry before those in the request, or 0.
}

const claimHeaderSize = 1 + 8

func (c claim) encode() []byte {
	return c.log.Append(binary.BigEndian.AppendUint64(make([]byte, 1, 64), c.previous))
}

func parseClaim(b []byte) (c claim, ok bool) {
	if len(b) < claimHeaderSize || b[0] != 0 {
		return c, false
	}
	c.previous = binary.BigEndian.Uint64(b[1:])
	c.log, ok = lineage.Parse(b[claimHeaderSize:])
	return c, ok
}

// The following functions return a request's claim. A peer of 0.6.0 sends none, so they derive what they can from the
// other fields then.

func claimOfEntries(req *raft.AppendEntriesRequest) claim {
	if c, ok := parseClaim(req.Leader); ok {
		return c
	}
	log := raftlog.Position{Term: req.PrevLogTerm, Index: req.PrevLogEntry}.Lineage()
	for _, entry := range req.Entries {
		log = log.Add(raftlog.TermOf(entry), entry.Index)
	}
	log.Committed = min(req.LeaderCommitIndex, log.Last)
	return claim{log: log.Open()}
}

func claimOfSnapshot(req *raft.InstallSnapshotRequest) claim {
	if c, ok := parseClaim(req.Leader); ok {
		return c
	}
	log := raftlog.Position{Term: req.LastLogTerm, Index: req.LastLogIndex}.Lineage()
	log.Committed = log.Last
	return claim{log: log.Open()}
}

// claimOfCandidate also serves for a pre-vote, which has no field for a claim.
func claimOfCandidate(encoded []byte, lastTerm, lastIndex uint64) claim {
	if c, ok := parseClaim(encoded); ok {
		return c
	}
	return claim{log: raftlog.Position{Term: lastTerm, Index: lastIndex}.Lineage()}
}
