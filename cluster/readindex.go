package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/registry"
)

// errUnconfirmed means that a round produced no index. Callers retry.
var errUnconfirmed = errors.New("read index not confirmed")

// readIndex implements Raft's read index protocol: it obtains a commit index from a leader that a
// majority has just confirmed. docs/dev/consensus.md explains why this makes reads linearizable.
type readIndex struct {
	self     *identity
	metrics  *Metrics
	timeouts *timeouts
	raft     *replica
	net      *transport.Network
	leader   *leaderWatch
	guard    *lineageGuard
	onFatal  func(error)
	wake     chan struct{} // Tells run to execute the next round. It has a buffer of one.

	// fastest is the majority that was the first to confirm a term when the leader last asked all voters. Only the
	// round in progress uses these fields.
	fastest      []registry.NodeID
	fastestUntil time.Time

	mu     sync.Mutex
	next   *round
	isBusy bool // isBusy is true while a round is in progress, or run has been told to begin one.
}

const (
	// fastestLifetime is how long the leader keeps to the fastest voters before it asks all of them again.
	fastestLifetime = time.Second
	// hedgeDelay is how long it waits for them before it asks all.
	hedgeDelay = 4 * time.Millisecond
)

// round is one request for an index, shared by all readers that arrived before it began. A later
// reader must not join it, because the index may miss writes that were acknowledged in between.
type round struct {
	readers int // Guarded by readIndex.mu.
	done    chan struct{}

	// These fields may be read once done is closed.
	index uint64
	err   error
}

func newRound() *round { return &round{done: make(chan struct{})} }

// get returns the result of a round that begins after the call. A lone reader runs the round itself, because a
// handover to another goroutine would wake a thread.
func (r *readIndex) get(ctx context.Context) (uint64, error) {
	r.mu.Lock()
	next, isAlone := r.next, !r.isBusy
	next.readers++
	if isAlone {
		r.next, r.isBusy = newRound(), true
	}
	r.mu.Unlock()
	if isAlone {
		r.execute(ctx, next)
		return next.index, next.err
	}
	select {
	case <-next.done:
		return next.index, next.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// run executes the rounds of readers that have had to wait for an earlier round, until ctx is done. Such a round must
// not depend on the context of any one of its readers.
func (r *readIndex) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
		}
		r.mu.Lock()
		current := r.next
		r.next = newRound()
		r.mu.Unlock()
		r.execute(ctx, current)
	}
}

// execute runs a round for which isBusy was set.
func (r *readIndex) execute(ctx context.Context, current *round) {
	defer r.scheduleNext() // A reader may recover from a panic.
	start, role := time.Now(), "follower"
	applied, _ := r.raft.state.Applied()
	if leader := r.leader.current(); leader.id == r.self.id {
		role = "leader"
		current.index, current.err = r.leaderRound(ctx, r.confirm)
	} else {
		current.index, current.err = r.followerRound(ctx, leader)
	}
	// Whatever a peer has applied was committed, so the index of any later round must cover it.
	if current.err == nil && current.index < applied {
		current.err = fmt.Errorf("%w: it has applied entry %d, but the leader has committed only %d",
			ErrAhead, applied, current.index)
		r.onFatal(current.err)
	}
	r.metrics.roundRan(role, current.readers, time.Since(start), current.err)
	close(current.done)
}

// scheduleNext has run execute the next round, if that has readers.
func (r *readIndex) scheduleNext() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isBusy = r.next.readers > 0
	if r.isBusy {
		r.wake <- struct{}{} // The buffer is empty, because no round begins until run has received this.
	}
}

// followerRound requests an index from the leader. It gives up as soon as the leader changes.
func (r *readIndex) followerRound(ctx context.Context, leader *leadership) (uint64, error) {
	if leader.id == "" {
		return 0, fmt.Errorf("%w: no leader", errUnconfirmed)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*r.timeouts.round)
	defer cancel()
	defer context.AfterFunc(leader.ctx, cancel)()
	// The term is read after the round has begun, so that the leader can count it as this peer's confirmation.
	req := &peerpb.ReadIndexRequest{ClusterId: r.self.ClusterID(), Term: r.raft.CurrentTerm()}
	resp := &peerpb.ReadIndexResponse{}
	if err := r.net.StartCall(ctx, leader.id, req, resp)(); err != nil {
		return 0, fmt.Errorf("%w: %w", errUnconfirmed, err)
	}
	if resp.Code != peerpb.Code_CODE_OK {
		return 0, fmt.Errorf("%w: %s responded with %v", errUnconfirmed, leader.id.Name(), resp.Code)
	}
	if err := r.guard.checkReadIndex(leader.id, resp); err != nil {
		return 0, fmt.Errorf("%w: %w", errUnconfirmed, err)
	}
	return resp.Index, nil
}

// handleReadIndex serves a follower's request from a short round, or else from the leader's next shared round.
func (r *readIndex) handleReadIndex(ctx context.Context, req *peerpb.ReadIndexRequest) *peerpb.ReadIndexResponse {
	leader := r.leader.current().id
	resp := &peerpb.ReadIndexResponse{Code: peerpb.Code_CODE_NOT_LEADER, LeaderId: string(leader)}
	if leader != r.self.id {
		return resp
	}
	index, err := r.shortRound(ctx, transport.From(ctx), req)
	if err != nil {
		index, err = r.get(ctx)
	}
	if err == nil {
		term := r.raft.entries.Lineage().At(index)
		resp.Code, resp.Index, resp.Term, resp.TermId = peerpb.Code_CODE_OK, index, term.Number, term.ID
		r.net.ExpediteCommit(transport.From(ctx), index)
	}
	return resp
}

// shortRound returns the commit index without asking anybody, if the leader and the follower are a majority and the
// request confirms the term. The index is valid only for the readers that waited when the follower sent the request.
func (r *readIndex) shortRound(
	ctx context.Context, follower registry.NodeID, req *peerpb.ReadIndexRequest,
) (uint64, error) {
	return r.leaderRound(ctx, func(_ context.Context, term uint64) error {
		confirms := req.ClusterId == r.self.ClusterID() && req.Term <= term
		if confirms && isQuorum(r.raft.voters(), r.self.id, follower) {
			return nil
		}
		return errUnconfirmed
	})
}

// leaderRound returns the commit index after confirming that no newer leader existed when the
// round began. Raft's VerifyLeader cannot confirm that: it also counts non-voters, and responses
// to requests that were sent earlier.
func (r *readIndex) leaderRound(ctx context.Context, confirm func(context.Context, uint64) error) (uint64, error) {
	term := r.raft.CurrentTerm()
	if r.raft.State() != raft.Leader {
		return 0, fmt.Errorf("%w: not the leader", errUnconfirmed)
	}
	if err := r.awaitTermApplied(ctx, term); err != nil {
		return 0, fmt.Errorf("%w: %w", errUnconfirmed, err)
	}
	index := r.raft.CommitIndex()
	if err := confirm(ctx, term); err != nil {
		return 0, err
	}
	if r.raft.CurrentTerm() != term {
		return 0, fmt.Errorf("%w: term %d ended", errUnconfirmed, term)
	}
	return index, nil
}

// awaitTermApplied starts a timer only if it has to wait, because that can wake a thread.
func (r *readIndex) awaitTermApplied(ctx context.Context, term uint64) error {
	if _, applied := r.raft.state.Applied(); applied == term {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.timeouts.round)
	defer cancel()
	return r.raft.awaitTermApplied(ctx, term)
}

// confirm returns nil once a majority of the voters has reported a term of at most term.
//
// It asks only the voters that have recently been the fastest, and all of them if one of those fails or is late. So
// the clock chooses who is asked, but never what counts as a confirmation.
func (r *readIndex) confirm(ctx context.Context, term uint64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.leader.current().ctx, cancel)()
	voters := r.raft.voters()
	req := &peerpb.ConfirmRequest{Term: term, ClusterId: r.self.ClusterID()}
	knowsFastest := time.Now().Before(r.fastestUntil) && isQuorum(voters, r.fastest...)
	if knowsFastest && r.askFastest(ctx, req) {
		return nil
	}
	start := time.Now()
	ids, err := r.askAll(ctx, voters, req)
	if time.Since(start) > hedgeDelay/2 { // Beside so long a round trip, asking all costs little.
		ids = nil
	}
	r.fastest, r.fastestUntil = ids, start.Add(fastestLifetime)
	return err
}

// askFastest reports whether all voters of r.fastest have confirmed the term in time.
func (r *readIndex) askFastest(ctx context.Context, req *peerpb.ConfirmRequest) bool {
	ctx, cancel := context.WithTimeout(ctx, hedgeDelay)
	defer cancel()
	others := without(r.fastest, r.self.id)
	responses, waits := make([]peerpb.ConfirmResponse, len(others)), make([]func() error, len(others))
	for i, id := range others {
		waits[i] = r.net.StartCall(ctx, id, req, &responses[i])
	}
	confirmed := r.raft.CurrentTerm() <= req.Term
	for i, wait := range waits {
		if wait() != nil || !responses[i].Ok {
			confirmed = false
		}
	}
	return confirmed
}

// askAll returns the first majority of the voters that confirms the term. It gives up as soon as that is impossible,
// because all later reads wait for this round.
func (r *readIndex) askAll(
	ctx context.Context, voters []registry.NodeID, req *peerpb.ConfirmRequest,
) ([]registry.NodeID, error) {
	ctx, cancel := context.WithTimeout(ctx, r.timeouts.round)
	defer cancel()
	type result struct {
		id        registry.NodeID
		confirmed bool
	}
	results := make(chan result, len(voters))
	for _, id := range voters {
		if id == r.self.id {
			results <- result{id, r.raft.CurrentTerm() <= req.Term}
			continue
		}
		go func() {
			resp := &peerpb.ConfirmResponse{}
			err := r.net.Call(ctx, id, req, resp)
			results <- result{id, err == nil && resp.Ok}
		}()
	}
	var confirmed []registry.NodeID
	for quorum, possible := quorumOf(len(voters)), len(voters); len(confirmed) < quorum; {
		if possible < quorum {
			return nil, fmt.Errorf("%w: no majority of voters confirmed term %d", errUnconfirmed, req.Term)
		}
		if next := <-results; next.confirmed {
			confirmed = append(confirmed, next.id)
		} else {
			possible--
		}
	}
	return confirmed, nil
}

// handleConfirm reports whether this peer's term is at most the caller's. Followers also use the
// request to probe their leader.
func (r *readIndex) handleConfirm(req *peerpb.ConfirmRequest) *peerpb.ConfirmResponse {
	term := r.raft.CurrentTerm()
	return &peerpb.ConfirmResponse{
		Ok:        req.ClusterId == r.self.ClusterID() && term <= req.Term,
		Term:      term,
		NotLeader: r.raft.State() != raft.Leader || r.net.Silenced(),
	}
}
