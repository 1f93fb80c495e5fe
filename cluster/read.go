package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/registry"
)

// Consistency is what a reader asks for.
type Consistency int

// Kinds of reads.
const (
	// Linearizable: the answer shows every change acknowledged before the call.
	Linearizable Consistency = iota
	// Stale: the answer is this peer's state as it is; ReadInfo says how old.
	Stale
)

// ReadInfo says what an answer was read from.
type ReadInfo struct {
	Index    uint64 // log index of the state
	Leader   string // name of the leader this peer knows, or ""
	Stale    bool
	StaleFor time.Duration // upper bound of a stale answer's age
}

// freshEvery is how often an idle peer runs a read barrier, so that stale
// answers know their age.
const freshEvery = time.Second

// reader lets this peer's state be read once it is recent enough. On the leader it also
// gives out the index that the others must reach.
type reader struct {
	*peer
	barrierBegan atomicTime    // of the latest completed read barrier
	readyAt      atomic.Uint64 // what was applied when the first one had completed

	wake chan struct{} // one slot; set when next gains a reader
	mu   sync.Mutex
	next *round
}

// Await returns when this peer's state may be read: Linearizable, once it covers
// every write answered before the call, or ErrNoQuorum if ctx ends first; Stale, at
// once. Both: ErrNotReady until this peer has completed a read barrier since its
// start. The state's index is ReadInfo's or, when it is read later, a higher one.
func (r *reader) Await(ctx context.Context, c Consistency) (ReadInfo, error) {
	info := ReadInfo{Stale: c == Stale, Leader: r.Leader()}
	var noQuorum error
	if c == Linearizable {
		if noQuorum = r.failFast(); noQuorum == nil {
			_, noQuorum = r.ReadBarrier(ctx)
		}
	}
	began, ready := r.barrierBegan.get()
	switch {
	case !ready:
		return info, ErrNotReady
	case noQuorum != nil:
		return info, noQuorum
	}
	info.StaleFor, info.Leader = time.Since(began), r.Leader()
	info.Index, _ = r.fsm.Applied()
	return info, nil
}

// failFast returns an error if waiting for a barrier is pointless: the disk is full, or barriers
// have failed for a while and no new leader has appeared lately.
func (r *reader) failFast() error {
	if err := r.diskFull.err(); err != nil {
		return err
	}
	if r.reads.age() < r.timing.extend(failFastAfter) {
		return nil
	}
	if leader, since := r.leader.current(); leader != "" && time.Since(since) < r.timing.extend(barrierTimeout) {
		return nil
	}
	r.cfg.Metrics.barriersFailed.Inc()
	return errBarrierTimeout
}

// ReadBarrier returns an index that covers every write answered before the call
// on any peer, once this peer's state has applied it. It tries until ctx ends:
// ErrNoQuorum. Any goroutine may call it.
func (r *reader) ReadBarrier(ctx context.Context) (uint64, error) {
	began := time.Now()
	for {
		index, err := r.nextRound(ctx)
		if err == nil {
			err = r.WaitApplied(ctx, index)
		}
		if err == nil {
			if r.Ready() != nil {
				applied, _ := r.fsm.Applied()
				r.readyAt.CompareAndSwap(0, applied)
			}
			r.barrierBegan.advance(began)
			r.reads.clear()
			r.starting.clear()
			r.cfg.Metrics.barriersOK.Inc()
			r.cfg.Metrics.barrierSeconds.Observe(time.Since(began).Seconds())
			return index, nil
		}
		if ctx.Err() != nil || r.stopping() {
			r.cfg.Metrics.barriersFailed.Inc()
			return 0, fmt.Errorf("%w: %w", ErrNoQuorum, err)
		}
		r.leader.sleep(ctx, 5*time.Millisecond)
	}
}

// keepFresh runs a read barrier whenever none began for freshEvery. The first
// makes the peer ready.
func (r *reader) keepFresh(ctx context.Context) {
	for ctx.Err() == nil {
		began, ready := r.barrierBegan.get()
		if rest := freshEvery - time.Since(began); ready && rest > 0 && r.reads.err() == nil {
			r.leader.sleep(ctx, rest)
			continue
		}
		timeout := r.timing.extend(barrierTimeout)
		attempt, cancel := context.WithTimeout(ctx, timeout)
		_, err := r.ReadBarrier(attempt)
		cancel()
		if latest, _ := r.barrierBegan.get(); err != nil && latest.Equal(began) {
			r.reads.set(errBarrierTimeout, timeout)
		}
		if err == nil && !ready {
			r.log.Info("ready: this peer is up to date", "leader", r.Leader())
			if r.cfg.NonVoter && slices.Contains(r.voters(), r.id) {
				r.log.Warn("-non-voter has no effect: this peer votes already; remove it with 'lookupctl peer remove', then empty its data with 'lookupctl reset' and start it again")
			}
		}
	}
}

// Save writes a snapshot of the registry, after a read barrier unless it is to be Stale.
// Its errors are Await's, and store.ErrDiskLow. The file has no name and is gone once the
// caller closes it.
func (r *reader) Save(ctx context.Context, c Consistency) (*os.File, ReadInfo, error) {
	read, err := r.Await(ctx, c)
	if err != nil {
		return nil, read, err
	}
	file, info, err := r.fsm.Save()
	read.Index = info.Index
	return file, read, err
}

// ReadyAt returns the index of this peer's state when it became ready, or false
// before.
func (r *reader) ReadyAt() (index uint64, ok bool) {
	index = r.readyAt.Load()
	return index, index > 0
}

// atomicTime is a time that many goroutines share; its zero value is unset.
type atomicTime struct{ p atomic.Pointer[time.Time] }

func (a *atomicTime) get() (time.Time, bool) {
	if t := a.p.Load(); t != nil {
		return *t, true
	}
	return time.Time{}, false
}

// advance sets it to t unless it is later already.
func (a *atomicTime) advance(t time.Time) {
	for {
		old := a.p.Load()
		if old != nil && !old.Before(t) || a.p.CompareAndSwap(old, &t) {
			return
		}
	}
}

// roundWithin bounds one round of the read index.
const roundWithin = 500 * time.Millisecond

// errRound: a round ended without an index; readers ask again while they have time.
var errRound = errors.New("read index not confirmed")

// round gives one index to all who arrived while the round before it ran. It never takes in
// who arrives after it began: its index would not cover what was answered in between.
type round struct {
	readers int // guarded by reader.mu
	done    chan struct{}

	// Set before done is closed, read after.
	index uint64
	err   error
}

func newRound() *round { return &round{done: make(chan struct{})} }

// nextRound waits for the index of a round that begins after the call.
func (r *reader) nextRound(ctx context.Context) (uint64, error) {
	r.mu.Lock()
	mine := r.next
	mine.readers++
	r.mu.Unlock()
	select {
	case r.wake <- struct{}{}:
	default:
	}
	select {
	case <-mine.done:
		return mine.index, mine.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// runRounds runs the rounds, one at a time, until ctx ends.
func (r *reader) runRounds(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
		}
		r.mu.Lock()
		mine := r.next
		if mine.readers == 0 { // the wake-up came from a reader of the round before
			r.mu.Unlock()
			continue
		}
		r.next = newRound()
		r.mu.Unlock()
		began, role := time.Now(), "follower"
		if leader, term := r.leader.watch(); leader == r.id {
			role = "leader"
			mine.index, mine.err = r.confirmIndex(ctx)
		} else {
			mine.index, mine.err = r.askIndex(ctx, leader, term)
		}
		r.cfg.Metrics.roundRan(role, mine.readers, time.Since(began), mine.err)
		close(mine.done)
	}
}

// askIndex is one round on a follower: it asks the leader for an index, until another leads.
func (r *reader) askIndex(ctx context.Context, leader registry.NodeID, term context.Context) (uint64, error) {
	if leader == "" {
		return 0, fmt.Errorf("%w: no leader", errRound)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*roundWithin)
	defer cancel()
	defer context.AfterFunc(term, cancel)()
	answer := &peerpb.ReadIndexResponse{}
	if err := r.net.Call(ctx, leader, &peerpb.ReadIndexRequest{}, answer); err != nil {
		return 0, fmt.Errorf("%w: %w", errRound, err)
	}
	if answer.Code != peerpb.Code_CODE_OK {
		return 0, fmt.Errorf("%w: ask %s: %v", errRound, leader.Name(), answer.Code)
	}
	return answer.Index, nil
}

// readIndex answers a follower's round, which shares the leader's next one.
func (r *reader) readIndex(ctx context.Context) *peerpb.ReadIndexResponse {
	leader, _ := r.leader.current()
	answer := &peerpb.ReadIndexResponse{Code: peerpb.Code_CODE_NOT_LEADER, LeaderId: string(leader)}
	if leader != r.id || !r.isOpen() {
		return answer
	}
	if index, err := r.nextRound(ctx); err == nil {
		answer.Code, answer.Index = peerpb.Code_CODE_OK, index
	}
	return answer
}

// confirmIndex is one round on the leader: the commit index, if no newer
// leader existed when the readers came; docs/dev/consensus.md has the proof.
// raft's VerifyLeader is not used: it counts answers to requests that were sent
// before the call, and those of non-voters.
func (r *reader) confirmIndex(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, roundWithin)
	defer cancel()
	term := r.raft.CurrentTerm()
	if r.raft.State() != raft.Leader {
		return 0, fmt.Errorf("%w: not the leader", errRound)
	}
	if err := r.termApplied(ctx, term); err != nil {
		return 0, err
	}
	index := r.raft.CommitIndex()
	if err := r.confirm(ctx, term); err != nil {
		return 0, err
	}
	if r.raft.CurrentTerm() != term {
		return 0, fmt.Errorf("%w: term %d ended", errRound, term)
	}
	return index, nil
}

// termApplied waits until this peer's state has applied an entry of term. Until then
// the leader's commit index may not cover older terms (hashicorp/raft #621).
func (r *reader) termApplied(ctx context.Context, term uint64) error {
	for {
		index, applied := r.fsm.Applied()
		if applied == term {
			return nil
		}
		if r.raft.CurrentTerm() != term {
			return fmt.Errorf("%w: term %d ended", errRound, term)
		}
		if err := r.fsm.WaitApplied(ctx, index+1); err != nil {
			return fmt.Errorf("%w: no entry of term %d applied yet", errRound, term)
		}
	}
}

// confirm asks all other voters at once. It returns nil when a majority, this
// peer included if it is a voter, said after the call that their term is at most
// ours.
func (r *reader) confirm(ctx context.Context, term uint64) error {
	voters := r.voters()
	answers := make(chan bool, len(voters))
	for _, id := range voters {
		if id == r.id {
			answers <- true
			continue
		}
		go func() {
			answer := &peerpb.ConfirmResponse{}
			err := r.net.Call(ctx, id, &peerpb.ConfirmRequest{Term: term, ClusterId: r.ClusterID()}, answer)
			answers <- err == nil && answer.Ok
		}()
	}
	yes := 0
	for range voters {
		if <-answers {
			yes++
		}
		if yes > len(voters)/2 {
			return nil
		}
	}
	return fmt.Errorf("%w: no majority of voters confirmed term %d", errRound, term)
}

// answerConfirm says whether this peer's term is at most the asking leader's. While
// raft is not there, nobody knows the term, and 0 would be a false yes.
func (r *reader) answerConfirm(req *peerpb.ConfirmRequest) *peerpb.ConfirmResponse {
	if !r.isOpen() {
		return &peerpb.ConfirmResponse{NotLeader: true}
	}
	term := r.raft.CurrentTerm()
	return &peerpb.ConfirmResponse{
		Ok:        req.ClusterId == r.ClusterID() && term <= req.Term,
		Term:      term,
		NotLeader: r.raft.State() != raft.Leader || r.net.Silenced(),
	}
}
