package cluster

import (
	"encoding/binary"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/store/lineage"
	"github.com/lookupd/lookupd/store/raftlog"
)

// claim describes the sender's log in a request of Raft. Its encoding is a zero byte, with which no address begins,
// then previous, and then the lineage.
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

// claimOf returns the claim of a request. A pre-vote has none, and nor does any request of 0.6.0, so what the other
// fields show of the sender's log stands in for it.
func claimOf(request any) claim {
	if c, ok := parseClaim(*transport.ClaimField(request)); ok {
		return c
	}
	var log lineage.Lineage
	switch req := request.(type) {
	case *raft.AppendEntriesRequest:
		log = raftlog.Position{Term: req.PrevLogTerm, Index: req.PrevLogEntry}.Lineage()
		for _, entry := range req.Entries {
			log = log.Add(raftlog.TermOf(entry), entry.Index)
		}
		log.Committed = min(req.LeaderCommitIndex, log.Last)
		log = log.Open()
	case *raft.InstallSnapshotRequest:
		log = raftlog.Position{Term: req.LastLogTerm, Index: req.LastLogIndex}.Lineage()
		log.Committed = log.Last
		log = log.Open()
	case *raft.RequestVoteRequest:
		log = raftlog.Position{Term: req.LastLogTerm, Index: req.LastLogIndex}.Lineage()
	case *raft.RequestPreVoteRequest:
		log = raftlog.Position{Term: req.LastLogTerm, Index: req.LastLogIndex}.Lineage()
	}
	return claim{log: log}
}
