package cluster

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/registry"
)

const (
	// A probe times out after probeTicks ticks. Counting ticks instead of wall time keeps a follower
	// that was paused from blaming the leader.
	probeTicks = 7
	// probeAttempts is above one because the first attempt may use a connection that has just closed.
	probeAttempts = 3
	probeBackoff  = 2 * time.Millisecond

	// maxPolls is how often a follower polls the voters before it probes the leader again.
	maxPolls = 50
	// pollsPerRank is how many polls a follower lets pass for each voter that would be a better
	// candidate. That voter normally starts the election, but it may be unable to.
	pollsPerRank = 10
)

// failover starts an election as soon as a majority of the voters cannot reach the leader.
//
// Raft's own timeouts must outlast a slow disk, and never expire under a leader that sends
// heartbeats but accepts no connections. They remain the fallback. failover only chooses when an
// election starts, which Raft's safety does not depend on. See docs/dev/adr/0019-fast-failover.md.
type failover struct {
	id           registry.NodeID
	log          *slog.Logger
	timeouts     *timeouts
	raft         *replica
	net          *transport.Network
	leader       *leaderWatch
	availability *availability

	lostAfter atomic.Pointer[leaderContact] // The last contact before the latest probe, if that failed.
	hold      atomic.Pointer[logHold]
}

// leaderContact is the last time that Raft heard from a leader or granted a vote.
type leaderContact struct {
	term uint64
	at   time.Time
}

// logHold delays the entries that the leader of term sends.
type logHold struct {
	term  uint64
	until time.Time
}

func (f *failover) lastContact() leaderContact {
	return leaderContact{term: f.raft.CurrentTerm(), at: f.raft.LastContact()}
}

// run monitors the leader until ctx is done.
func (f *failover) run(ctx context.Context) {
	for f.awaitSuspicion(ctx) {
		leader := f.raft.leaderID()
		if f.raft.State() == raft.Follower && slices.Equal(f.raft.voters(), []registry.NodeID{f.id}) {
			f.net.StartElection() // The only voter need not wait for another leader after a start.
		}
		if leader == "" || leader == f.id {
			continue
		}
		// An entry that is still being written would later count as a sign of life.
		if f.raft.ping(ctx) != nil {
			continue
		}
		contact := f.lastContact()
		if f.raft.leaderID() != leader || f.probe(ctx, leader) {
			f.lostAfter.Store(nil)
			continue
		}
		f.lostAfter.Store(&contact)
		f.campaign(ctx, leader, contact.term)
	}
}

// awaitSuspicion blocks until there is a reason to probe the leader: a Raft connection has closed,
// the leader is silent, or reads fail. It returns false when ctx is done.
func (f *failover) awaitSuspicion(ctx context.Context) bool {
	timeout := f.timeouts.failover.silence
	for {
		before := f.lastContact()
		select {
		case <-ctx.Done():
			return false
		case <-f.net.RaftConnClosed():
			return true
		case <-time.After(cmp.Or(max(timeout-time.Since(before.at), 0), timeout)):
			if f.lastContact() == before || f.availability.reads.err() != nil {
				return true
			}
			f.lostAfter.Store(nil)
		}
	}
}

// probe reports whether the leader responds and still leads. The request does not touch its disk.
func (f *failover) probe(ctx context.Context, leader registry.NodeID) bool {
	var timer sync.WaitGroup
	defer timer.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timer.Go(func() {
		defer cancel()
		ticks := time.Tick(f.timeouts.failover.probeTick) // Sleeps would each end a little late, and that adds up.
		for range probeTicks {
			select {
			case <-ctx.Done():
			case <-f.leader.current().ctx.Done():
			case <-ticks:
			}
		}
	})
	for attempt := range probeAttempts {
		if attempt > 0 {
			f.leader.sleep(ctx, probeBackoff)
		}
		resp := &peerpb.ConfirmResponse{}
		if f.net.Call(ctx, leader, &peerpb.ConfirmRequest{}, resp) == nil {
			return !resp.NotLeader
		}
	}
	return false
}

// lostLeader reports whether the probe of term's leader has failed. A later heartbeat overrules
// the probe, unless reads fail as well: then the link works in one direction only.
func (f *failover) lostLeader(term uint64) bool {
	lost, now := f.lostAfter.Load(), f.lastContact()
	if lost == nil || lost.term != term || now.term != term {
		return false
	}
	return *lost == now || f.availability.reads.err() != nil
}

// campaign polls the voters, and starts an election once this peer can win it. The poll replaces
// Raft's pre-vote, which StartElection skips.
func (f *failover) campaign(ctx context.Context, leader registry.NodeID, term uint64) {
	eligible := func() bool {
		return ctx.Err() == nil && f.lostLeader(term) && f.raft.State() == raft.Follower &&
			!f.net.Silenced() && slices.Contains(f.raft.voters(), f.id)
	}
	voters := f.raft.voters()
	quorum := quorumOf(len(voters))
	poll := newFanOut(ctx, without(voters, f.id, leader), f.timeouts.failover.poll,
		func(ctx context.Context, id registry.NodeID) (*peerpb.StatusResponse, error) {
			resp := &peerpb.StatusResponse{}
			return resp, f.net.Call(ctx, id, electionPollRequest(term), resp)
		})
	defer poll.close()
	// A majority that does not support the election yet ends a poll too, because it may do so at the next one.
	majority := func(responses peerStatuses, _ peerErrors) bool { return 1+len(responses) >= quorum }
	for polls, deferred := 0, 0; polls < maxPolls && eligible(); polls++ {
		poll.round(majority, f.timeouts.stragglers)
		votes, rank := tally(f.id, f.position(), poll.statuses, poll.unheard())
		if votes >= quorum {
			if deferred >= rank*pollsPerRank && eligible() && f.net.StartElection() {
				f.log.Info("a majority cannot reach the leader: starting an election", "leader", leader.Name())
				return
			}
			deferred++
		}
		f.leader.sleep(ctx, f.timeouts.failover.pollInterval)
	}
}

// tally returns how many votes a candidate can expect, including its own, and how many voters
// would be better candidates: those with a longer log, or with an equal log and a lower ID. A voter that
// has not responded yet may be busy starting its own election, so it ranks by its ID.
func tally(
	candidate registry.NodeID, own *peerpb.StatusResponse, responses peerStatuses, unheard []registry.NodeID,
) (votes, rank int) {
	votes = 1
	for _, id := range unheard {
		if id < candidate {
			rank++
		}
	}
	for id, resp := range responses {
		longer := cmp.Or(
			cmp.Compare(resp.LastLogTerm, own.LastLogTerm), cmp.Compare(resp.LastLogIndex, own.LastLogIndex))
		if resp.SupportsElection && longer <= 0 {
			votes++
		}
		if longer > 0 || longer == 0 && id < candidate {
			rank++
		}
	}
	return votes, rank
}

// handlePoll tells a candidate whether this peer supports replacing the leader of term.
func (f *failover) handlePoll(ctx context.Context, term uint64) *peerpb.StatusResponse {
	supports := f.lostLeader(term)
	if f.raft.leaderID() == "" {
		// A higher term usually means that another election is in progress. Let it finish.
		supports = f.raft.CurrentTerm() <= term || f.leader.absentFor() > f.timeouts.raft
	}
	// A new leader is only an improvement if this peer can send it requests.
	supports = supports && !f.net.Silenced() &&
		f.net.Call(ctx, transport.From(ctx), &peerpb.ConfirmRequest{}, &peerpb.ConfirmResponse{}) == nil
	if supports {
		f.hold.Store(&logHold{term: term, until: time.Now().Add(f.timeouts.failover.hold)})
		supports = f.raft.ping(ctx) == nil // An entry may still be on its way to the disk.
	}
	resp := f.position()
	resp.SupportsElection = supports
	return resp
}

// position returns a status that contains only the end of this peer's log.
func (f *failover) position() *peerpb.StatusResponse {
	term, index := f.raft.lastEntry()
	return &peerpb.StatusResponse{LastLogTerm: term, LastLogIndex: index}
}

// delayEntries blocks while an election that this peer has supported may be in progress. One more
// entry from the old leader would make this peer's log longer than the candidate's, and Raft would
// then deny the vote.
func (f *failover) delayEntries(ctx context.Context, req *raft.AppendEntriesRequest) {
	hold := f.hold.Load()
	if hold != nil && hold.term == req.Term && len(req.Entries) > 0 && time.Now().Before(hold.until) {
		f.leader.sleep(ctx, time.Until(hold.until))
	}
}
