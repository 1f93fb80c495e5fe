package cluster

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/lineage"
	"github.com/lookupd/lookupd/store/raftlog"
)

// newEmptyGuard returns the guard of a peer without a cluster or a log.
func newEmptyGuard() *lineageGuard {
	return &lineageGuard{self: &identity{}, raftLog: &raftlog.Log{}, leader: newLeaderWatch()}
}

// newHistoryFollower returns a follower of peerB in term 2. Its log has the entries 2 to 5 of that term, each stamped
// with its index, and it has committed up to entry 4.
func newHistoryFollower(t *testing.T) *idleNode {
	t.Helper()
	n, leadersLog := newIdleNode(t, 3, 0), newIdleNode(t, 3, 0).raftLog
	req := &raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, LeaderCommitIndex: 4}
	for index := range uint64(4) {
		req.Entries = append(req.Entries, &raft.Log{
			Index: index + 2, Term: 2, AppendedAt: time.Unix(0, int64(index+2)),
			Data: encodeCommand(t, peerB, index+1, registry.Noop{}),
		})
	}
	req.Entries[0].Type, req.Entries[0].Data = raft.LogNoop, nil
	must(t, leadersLog.StoreLogs(req.Entries)) // This gives them their checksums.
	must(t, errors.Join(n.stubs[peerB].appendEntries(req), n.WaitApplied(testContext(t), 4)))
	n.leaderWatch.set(peerB)
	n.starting.clear()
	return n
}

// logOf returns a lineage that begins with the first entry of the cluster.
func logOf(last, committed uint64, terms ...lineage.Term) lineage.Lineage {
	terms = append([]lineage.Term{{Number: 1, First: 1}}, terms...)
	return lineage.Lineage{Terms: terms, Last: last, Committed: committed}
}

// These are the term of newHistoryFollower's entries, one with the same number from another history, and a later one.
var (
	ownTerm   = lineage.Term{Number: 2, First: 2, ID: 2}
	twinTerm  = lineage.Term{Number: 2, First: 2, ID: 99}
	laterTerm = func(first uint64) lineage.Term { return lineage.Term{Number: 3, First: first, ID: 33} }
)

func TestGuardAdmitsOnlyPeersWithAllCommits(t *testing.T) {
	t.Parallel()
	with := func(field []byte, request any) any {
		*transport.ClaimField(request) = field
		return request
	}
	heartbeat := func(term uint64, log lineage.Lineage) any {
		return with(claim{log: log}.encode(), &raft.AppendEntriesRequest{Term: term})
	}
	after := func(previous uint64) any {
		c := claim{log: logOf(9, 4, ownTerm), previous: previous}
		return with(c.encode(), &raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 5, PrevLogTerm: 2})
	}
	vote := func(log lineage.Lineage) any {
		return with(claim{log: log}.encode(), &raft.RequestVoteRequest{Term: 4})
	}
	unclaimed := func(index, term uint64, stamp int64, committed uint64) any {
		return with([]byte(peerB), &raft.AppendEntriesRequest{
			Term: term, PrevLogEntry: index - 1, PrevLogTerm: 2, LeaderCommitIndex: committed,
			Entries: []*raft.Log{{Index: index, Term: term, AppendedAt: time.Unix(0, stamp)}},
		})
	}
	preVote := &raft.RequestPreVoteRequest{LastLogTerm: 3, LastLogIndex: 3}
	snapshot := with(claim{log: logOf(90, 90, twinTerm)}.encode(), &raft.InstallSnapshotRequest{Term: 2})
	for name, test := range map[string]struct {
		request any
		want    error
	}{
		"an overtaken heartbeat":          {heartbeat(2, logOf(1, 1)), nil},
		"a leader that replaces the tail": {heartbeat(3, logOf(5, 2, ownTerm, laterTerm(5))), nil},
		"a leader without a commit":       {heartbeat(3, logOf(3, 2, ownTerm)), errLacksCommit},
		"a leader of another history":     {heartbeat(2, logOf(9, 9, twinTerm)), errOtherHistory},
		"an unknown history":              {heartbeat(3, lineage.Lineage{Last: 9, Committed: 9}), nil},
		"the same previous entry":         {after(5), nil},
		"a leader that has resumed":       {after(77), errOtherHistory},
		"a snapshot of another history":   {snapshot, errOtherHistory},
		"a candidate with all commits":    {vote(logOf(4, 2, ownTerm)), nil},
		"a candidate without a commit":    {vote(logOf(9, 2, ownTerm, laterTerm(4))), errLacksCommit},
		"a pre-vote without a commit":     {preVote, errLacksCommit},
		"0.6.0 replaces the tail":         {unclaimed(5, 3, 1, 4), nil},
		"0.6.0 replaces a commit":         {unclaimed(4, 3, 1, 3), errLacksCommit},
		"0.6.0 has committed another":     {unclaimed(4, 3, 1, 4), errOtherHistory},
		"0.6.0 has reused the term":       {unclaimed(4, 2, 77, 3), errOtherHistory},
		"0.6.0 leads an earlier term":     {&raft.AppendEntriesRequest{Term: 1}, errLacksCommit},
	} {
		runInBubble(t, name, func(t *testing.T) {
			n := newHistoryFollower(t)
			if err := n.admit(testContext(t), peerB, test.request); !errors.Is(err, test.want) {
				t.Errorf("got %v, want %v", err, test.want)
			}
			must(t, n.fatalError())
		})
	}
}

func TestForkEndsWithThePeersStart(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newHistoryFollower(t)
		history := &peerpb.History{ClusterId: testClusterID, Lineage: logOf(9, 9, twinTerm).Append(nil)}
		n.setStatuses(peerStatuses{peerB: {History: history, HashMarks: []*peerpb.HashMark{{Index: 4, Hash: 1}}}})
		hashes := n.peers.hashesOf(n.peers.statuses(testContext(t), []registry.NodeID{peerB}))
		time.Sleep(2 * stampForkLifetime)
		_, claimErr := n.claim(peerB, &raft.AppendEntriesRequest{})
		err := n.stubs[peerB].appendEntries(&raft.AppendEntriesRequest{Term: 2})
		if len(hashes) > 0 || claimErr == nil || err == nil || !strings.Contains(err.Error(), errOtherHistory.Error()) {
			t.Errorf("the hashes are %v, a request to the peer gets %v, and one from it %v", hashes, claimErr, err)
		}
		must(t, n.stubs[peerB].Disconnect())
		must(t, n.newStub(peerB, 2).appendEntries(&raft.AppendEntriesRequest{Term: 2}))
	})
}

func TestPeerYieldsOnlyToAMajorityOfAnotherHistory(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newHistoryFollower(t)
		n.guard.noteFork(peerB, 4, time.Time{})
		serves, down := &peerpb.StatusResponse{}, &peerpb.StatusResponse{Unavailable: true}
		old := transport.ErrBeforeUpgrade
		for name, test := range map[string]struct {
			statuses peerStatuses
			errs     peerErrors
			want     error
		}{
			"both serve":                  {peerStatuses{peerB: serves, peerC: serves}, nil, ErrAhead},
			"one serves":                  {peerStatuses{peerB: serves, peerC: down, peerD: serves}, nil, nil},
			"both are back on 0.6.0":      {nil, peerErrors{peerB: old, peerC: old}, ErrAhead},
			"one of each":                 {peerStatuses{peerB: serves}, peerErrors{peerC: old}, ErrAhead},
			"one has this peer's history": {peerStatuses{peerC: serves}, peerErrors{peerB: old}, nil},
		} {
			s := survey{statuses: test.statuses, errs: test.errs}
			if err := s.checkFork(n.guard, n.raft.voters()); !errors.Is(err, test.want) {
				t.Errorf("%s: got %v, want %v", name, err, test.want)
			}
		}
	})
}

// Both entries may be uncommitted, and a later leader may replace them.
func TestForkOfTwoEntriesExpires(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newHistoryFollower(t)
		n.guard.compareStamp(peerB, 5, 2, 77)
		time.Sleep(29 * time.Second)
		if n.guard.checkFork(peerB) == nil {
			t.Error("the fork is forgotten before Raft has sent the entry again")
		}
		time.Sleep(2 * time.Second)
		must(t, n.guard.checkFork(peerB))
	})
}

// A deposed leader may have replaced the entry since Raft built the request.
func TestClaimHasTheStampOnlyOfTheRequestsEntry(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newHistoryFollower(t)
		for term, want := range map[uint64]uint64{2: 5, 1: 0} {
			encoded, err := n.claim(peerC, &raft.AppendEntriesRequest{PrevLogEntry: 5, PrevLogTerm: term})
			if got, ok := parseClaim(encoded); err != nil || !ok || got.previous != want || got.log.At(5) != ownTerm {
				t.Errorf("after an entry of term %d, the claim is %+v, %v", term, got, err)
			}
		}
	})
}

// A peer that has gone back may have none of the entries of the sender's last terms.
func TestHeartbeatClaimsTheLatestTerms(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newHistoryFollower(t)
		for i := range uint64(7) {
			must(t, n.raftLog.StoreLog(&raft.Log{Index: 6 + i, Term: 3 + i, Type: raft.LogNoop}))
		}
		encoded, err := n.claim(peerC, &raft.AppendEntriesRequest{})
		if got, _ := parseClaim(encoded); err != nil || len(got.log.Terms) != 8 || got.log.Terms[0] != ownTerm {
			t.Errorf("the claim is %+v, %v", got, err)
		}
	})
}

func TestReadIndexOfAnotherHistoryConfirmsNothing(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newHistoryFollower(t)
		n.start(n.reader.index.run)
		for _, test := range []struct {
			termID uint64
			want   error
		}{{0, nil}, {ownTerm.ID, nil}, {twinTerm.ID, errOtherHistory}} {
			n.stubs[peerB].respondWith(
				&peerpb.ReadIndexResponse{Code: peerpb.Code_CODE_OK, Index: 4, Term: 2, TermId: test.termID})
			if _, err := n.reader.index.get(testContext(t)); !errors.Is(err, test.want) {
				t.Errorf("with the term ID %d: got %v, want %v", test.termID, err, test.want)
			}
		}
	})
}

func TestPeerWaitsOnlyForAVoterOfItsCluster(t *testing.T) {
	t.Parallel()
	ahead := logOf(9, 9, ownTerm)
	for name, test := range map[string]struct {
		from    registry.NodeID
		cluster string
		log     lineage.Lineage
		want    error
	}{
		"a voter":                   {peerC, testClusterID, ahead, errLacksCommit},
		"no voter":                  {peerD, testClusterID, ahead, nil},
		"another cluster":           {peerC, "other", ahead, nil},
		"a voter that lacks a tail": {peerC, testClusterID, logOf(9, 9, ownTerm, laterTerm(5)), nil},
	} {
		runInBubble(t, name, func(t *testing.T) {
			n := newHistoryFollower(t)
			n.opened.Store(false) // Even a peer that is starting listens, and shows its own log.
			history := &peerpb.History{ClusterId: test.cluster, Lineage: test.log.Append(nil)}
			resp := &peerpb.StatusResponse{}
			must(t, n.stubs[test.from].call(&peerpb.StatusRequest{History: history}, resp))
			if own, _ := lineage.Parse(resp.History.GetLineage()); own.Committed != 4 {
				t.Errorf("the response shows %+v", own)
			}
			n.opened.Store(true)

			_, ownErr := n.claim(peerB, &raft.RequestPreVoteRequest{})
			err := n.admit(testContext(t), peerB, &raft.RequestPreVoteRequest{LastLogTerm: 2, LastLogIndex: 8})
			if !errors.Is(err, test.want) || !errors.Is(ownErr, test.want) {
				t.Errorf("another candidate gets %v, and the peer itself %v, want %v", err, ownErr, test.want)
			}
			must(t, n.admit(testContext(t), peerB, &raft.RequestPreVoteRequest{LastLogTerm: 2, LastLogIndex: 9}))
		})
	}
}

func TestOldChecksApplyOnlyWithoutACommitMark(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newHistoryFollower(t)
		if n.upgradeCondition()() {
			t.Error("a new peer needs the old checks")
		}
		must(t, n.Close())
		for _, hasMark := range []bool{true, false} {
			if !hasMark {
				must(t, os.Remove(n.cfg.Dir.Path("raft", "raft.db.commit")))
			}
			next := New(n.cfg)
			_, err := next.openLog()
			must(t, err)
			next.net, next.raft = n.net, n.raft
			if next.upgradeCondition()() == hasMark {
				t.Errorf("whether it has a mark is %v, and so is whether it needs the old checks", hasMark)
			}
			must(t, next.raftLog.Close())
		}
	})
}
