package cluster

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/lineage"
	"github.com/lookupd/lookupd/store/raftlog"
)

// These errors reject a request. A response of Raft would show this peer's term, and could depose a leader in use.
var (
	errLacksCommit  = errors.New("the receiver knows of later entries than the sender")
	errOtherHistory = errors.New("the two peers have different histories")
)

// stampForkLifetime is how long a fork is remembered that only two entries have shown. They may not be committed, so a
// later leader can still replace them. Raft repeats a rejected request at least every 11 s.
const stampForkLifetime = 30 * time.Second

// claimedTerms is how many of its latest terms a leader describes at least. Those from the previous entry on keep the
// logs apart. The others let a peer that has gone back reject the first request, which would else depose its leader.
const claimedTerms = 8

// lineageGuard applies the rule of package lineage to the requests between Raft and other peers. It never stops the
// peer, which is left to standingWatch. It is safe for concurrent use.
type lineageGuard struct {
	self    *identity
	log     *slog.Logger
	raftLog *raftlog.Log
	entries raft.LogStore // entries is raftLog behind Raft's cache. It is set before Raft starts.
	leader  *leaderWatch
	voters  func() []registry.NodeID
	epochOf func(registry.NodeID) uint64

	offered atomic.Pointer[lineage.Lineage] // offered came with the latest snapshot from a leader.

	mu     sync.Mutex
	others map[registry.NodeID]otherLog
}

// otherLog is what one start of another peer has shown of its log. Its next start may have other data.
type otherLog struct {
	epoch   uint64
	lineage lineage.Lineage // lineage comes from the latest status.

	forkAt    uint64    // forkAt is an index at which the peer has another history, or 0.
	forkUntil time.Time // forkUntil is zero if that is final.
}

func (o otherLog) isForked() bool {
	hasExpired := !o.forkUntil.IsZero() && !time.Now().Before(o.forkUntil)
	return o.forkAt > 0 && !hasExpired
}

// committingFSM records each commit before any client can learn of it.
type committingFSM struct {
	*fsm.FSM
	raftLog *raftlog.Log
}

// ApplyBatch implements raft.BatchingFSM.
func (f committingFSM) ApplyBatch(entries []*raft.Log) []any {
	f.raftLog.Commit(entries[len(entries)-1].Index)
	return f.FSM.ApplyBatch(entries)
}

// claim returns what a request to another peer must carry, or an error if it must not be sent.
func (g *lineageGuard) claim(to registry.NodeID, request any) ([]byte, error) {
	if g.other(to).isForked() {
		return nil, errOtherHistory
	}
	own := g.raftLog.Lineage()
	switch req := request.(type) {
	case *raft.AppendEntriesRequest:
		first := req.PrevLogEntry
		if first == 0 && len(req.Entries) == 0 { // This is a heartbeat.
			first = own.Last
		}
		if len(own.Terms) > 0 {
			first = min(first, own.Terms[max(0, len(own.Terms)-claimedTerms)].First)
		}
		return claim{log: own.Since(first), previous: g.stampAt(req.PrevLogEntry, req.PrevLogTerm)}.encode(), nil
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest:
		if id, _ := g.awaited(own.Last); id != "" { // A candidate votes for itself.
			return nil, errLacksCommit
		}
	}
	return claim{log: own}.encode(), nil
}

// admit returns nil if Raft may see a request.
func (g *lineageGuard) admit(from registry.NodeID, request any) error {
	c := claimOf(request)
	switch req := request.(type) {
	case *raft.AppendEntriesRequest:
		g.compareStamp(from, req.PrevLogEntry, req.PrevLogTerm, c.previous)
		for _, entry := range req.Entries {
			g.compareStamp(from, entry.Index, entry.Term, raftlog.Stamp(entry))
		}
		return g.checkLeader(from, c.log, req.Term)
	case *raft.InstallSnapshotRequest:
		err := g.checkLeader(from, c.log, req.Term)
		if err == nil {
			g.offered.Store(new(c.log))
		}
		return err
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest:
		return g.checkCandidate(from, c.log)
	}
	return nil
}

func (g *lineageGuard) checkLeader(id registry.NodeID, log lineage.Lineage, term uint64) error {
	own := g.raftLog.Lineage()
	switch {
	case g.compare(id, own, log):
		return errOtherHistory
	case !own.MayFollow(log, term):
		return errLacksCommit
	}
	return nil
}

func (g *lineageGuard) checkCandidate(id registry.NodeID, log lineage.Lineage) error {
	own := g.raftLog.Lineage()
	switch awaited, _ := g.awaited(log.Last); {
	case g.compare(id, own, log):
		return errOtherHistory
	case awaited != "", !own.MayVoteFor(log):
		return errLacksCommit
	}
	return nil
}

// checkReadIndex is checkLeader for a read index. A peer that was frozen may still take its sender for the leader.
func (g *lineageGuard) checkReadIndex(id registry.NodeID, resp *peerpb.ReadIndexResponse) error {
	committed := lineage.Lineage{
		Terms: []lineage.Term{{Number: resp.Term, First: resp.Index, ID: resp.TermId}},
		Last:  resp.Index, Committed: resp.Index,
	}
	if g.compare(id, g.raftLog.Lineage(), committed) {
		return errOtherHistory
	}
	return nil
}

// awaited returns a voter for whose sake this peer denies its vote to a log that ends at last, and the index that this
// voter has committed. It returns "" if there is none. Nobody waits for a peer that it could not elect.
func (g *lineageGuard) awaited(last uint64) (awaited registry.NodeID, committed uint64) {
	own := g.raftLog.Lineage()
	for _, id := range g.voters() {
		other := g.other(id)
		if !other.isForked() && own.WaitsFor(other.lineage, max(last, committed)) {
			awaited, committed = id, other.lineage.Committed
		}
	}
	return awaited, committed
}

// stampAt returns the stamp of the log's entry at index if that is of term, and otherwise 0.
func (g *lineageGuard) stampAt(index, term uint64) uint64 {
	var entry raft.Log
	if index == 0 || index > g.raftLog.Lineage().Last || g.entries.GetLog(index, &entry) != nil || entry.Term != term {
		return 0
	}
	return raftlog.Stamp(&entry)
}

// compareStamp finds an entry of another peer that Raft would take for this peer's, because it has the same index and
// term. Unlike the lineage, that also exposes a leader that has resumed from a snapshot of its memory.
func (g *lineageGuard) compareStamp(id registry.NodeID, index, term, stamp uint64) {
	if own := g.stampAt(index, term); own != 0 && stamp != 0 && own != stamp {
		g.noteFork(id, index, time.Now().Add(stampForkLifetime))
	}
}

// compare reports whether a peer is known to have another history, now that it has shown its log.
func (g *lineageGuard) compare(id registry.NodeID, own, other lineage.Lineage) (isForked bool) {
	if own.Conflicts(other) {
		g.noteFork(id, own.FirstDifference(other), time.Time{})
	}
	return g.other(id).isForked()
}

func (g *lineageGuard) noteFork(id registry.NodeID, index uint64, until time.Time) {
	var isNew bool
	g.edit(id, func(other *otherLog) {
		isNew = !other.isForked()
		if isNew || !other.forkUntil.IsZero() {
			other.forkAt, other.forkUntil = index, until
		}
	})
	if isNew {
		g.log.Error("ignoring a peer with another history, as after a return to disk snapshots: run 'lookupctl check'",
			"peer", id.Name(), "index", index)
	}
}

// checkFork returns ErrAhead if a peer is known to have another history.
func (g *lineageGuard) checkFork(id registry.NodeID) error {
	if other := g.other(id); other.isForked() {
		return fmt.Errorf("%w: %s has another entry %d", ErrAhead, id.Name(), other.forkAt)
	}
	return nil
}

// introduce returns this peer's history for a status request.
func (g *lineageGuard) introduce() *peerpb.History {
	if g.leader.HasLeader() { // No election depends on this peer's log, so its end will do.
		return g.describe(g.raftLog.Lineage().Committed)
	}
	return g.describe(0)
}

// describe returns this peer's history for a status, without the terms before that of an index.
func (g *lineageGuard) describe(since uint64) *peerpb.History {
	return &peerpb.History{ClusterId: g.self.ClusterID(), Lineage: g.raftLog.Lineage().Since(since).Append(nil)}
}

// hear learns from the history in a status. It returns the index that the other peer has committed.
func (g *lineageGuard) hear(id registry.NodeID, history *peerpb.History) (committed uint64) {
	log, ok := lineage.Parse(history.GetLineage())
	if !ok || history.ClusterId == "" || history.ClusterId != g.self.ClusterID() {
		return 0
	}
	g.compare(id, g.raftLog.Lineage(), log)
	g.edit(id, func(other *otherLog) { other.lineage = log })
	return log.Committed
}

// other returns what the latest start of a peer has shown.
func (g *lineageGuard) other(id registry.NodeID) otherLog {
	epoch := g.epochOf(id)
	g.mu.Lock()
	defer g.mu.Unlock()
	if other := g.others[id]; other.epoch == epoch {
		return other
	}
	return otherLog{}
}

func (g *lineageGuard) edit(id registry.NodeID, change func(*otherLog)) {
	epoch := g.epochOf(id)
	g.mu.Lock()
	defer g.mu.Unlock()
	other := g.others[id]
	if other.epoch < epoch {
		other = otherLog{epoch: epoch}
	}
	change(&other)
	g.others[id] = other
}
