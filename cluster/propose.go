package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	// MaxProposalCommands is the maximum for one call of Propose.
	MaxProposalCommands = 256
	// maxBatchCommands keeps an entry below 1 MiB: a command rarely has more than
	// 200 bytes. A batch may exceed it by one proposal.
	maxBatchCommands = 2048
	// sessionCommands is what the start or end of a session counts for in a batch at most:
	// it may change thousands of registrations. Reads wait for an entry until it is applied.
	sessionCommands = maxBatchCommands / 8
	// namesPerCommand is how many of an nsqd's names change as fast as one command is applied.
	namesPerCommand = 8

	// forwardWithin bounds one attempt to have a batch committed.
	forwardWithin = 5 * time.Second
	// retryAfter is the pause between two attempts, unless the leader changes.
	retryAfter = 20 * time.Millisecond
	// refusedAfter is the pause after the leader has refused a batch.
	refusedAfter = time.Second
)

// proposer has commands committed. On the leader it also appends the batches of the other
// peers to raft's log.
type proposer struct {
	*peer
	queue    chan *proposal // taken by commitBatches
	attempts atomic.Uint64  // to have a batch committed, begun and ended: odd while one is under way
	refused  atomic.Bool    // by raft because of a leadership transfer, since watchdog asked last
}

// proposal is a call of Propose. Its commands are in one log entry.
type proposal struct {
	ctx      context.Context // of the caller
	commands []registry.Command
	done     chan struct{}

	// Set before done is closed.
	results []registry.Result
	index   uint64
	err     error
}

func (p *proposal) finish(results []registry.Result, index uint64, err error) {
	p.results, p.index, p.err = results, index, err
	close(p.done)
}

// Propose has commands committed in one log entry. It returns one result for each,
// and the index of the entry. If ctx ends first the result is ErrNoQuorum, and the
// commands may still be committed, once. Two calls at the same time have no order.
//
// While the disk is low, it refuses to create a topic or channel: store.ErrDiskLow.
func (p *proposer) Propose(ctx context.Context, commands ...registry.Command) ([]registry.Result, uint64, error) {
	if len(commands) == 0 || len(commands) > MaxProposalCommands {
		return nil, 0, fmt.Errorf("a proposal has 1 to %d commands, not %d", MaxProposalCommands, len(commands))
	}
	for _, c := range commands {
		if err := fsm.Validate(c); err != nil {
			return nil, 0, err // here, not in the batch that others share
		}
	}
	if p.DiskLow() && slices.ContainsFunc(commands, p.createsName) {
		p.cfg.Metrics.count(commands, "refused")
		return nil, 0, store.ErrDiskLow
	}
	mine := &proposal{ctx: ctx, commands: commands, done: make(chan struct{})}
	for queue := p.queue; ; {
		select {
		case queue <- mine:
			queue = nil
		case <-mine.done:
			return mine.results, mine.index, mine.err
		case <-ctx.Done():
			if queue != nil { // else commitBatches counts them
				p.cfg.Metrics.count(commands, "unavailable")
			}
			return nil, 0, fmt.Errorf("%w: the change may still be committed", ErrNoQuorum)
		case <-p.ctx.Done():
			return nil, 0, ErrStopped
		}
	}
}

// commitBatches is the one goroutine that proposes. It has one batch in flight, and all
// that comes meanwhile goes into the next. It tries until the batch has a result. The
// batch keeps its number, so it is applied at most once.
func (p *proposer) commitBatches(ctx context.Context) {
	for number := uint64(1); ; number++ {
		batch := p.collect(ctx)
		callers, began := len(batch), time.Now()
		if callers == 0 {
			return
		}
		format, _ := p.fsm.Format()
		b := fsm.Batch{Format: format, Origin: p.id, Epoch: p.epoch, Number: number, At: began.UnixMilli()}
		var data []byte
		settled := p.writes.setAfter(p.timing.extend(commitTimeout), errCommitTimeout)
		for maybeLogged := false; ; {
			if !maybeLogged {
				if batch, data = p.encode(batch, &b); len(batch) == 0 {
					settled()
					break
				}
			}
			request, answer, err := &peerpb.ForwardRequest{Batch: data}, &peerpb.ForwardResponse{}, error(nil)
			attempt, cancel := context.WithTimeout(ctx, forwardWithin)
			p.attempts.Add(1)
			switch leader, term := p.leader.watch(); leader {
			case "":
				err = fmt.Errorf("%w: no leader", transport.ErrUnreachable)
			case p.id:
				answer = p.appendBatch(attempt, request)
			default:
				stop := context.AfterFunc(term, cancel)
				err = p.net.Call(attempt, leader, request, answer)
				stop()
			}
			p.attempts.Add(1)
			cancel()
			if err == nil && answer.Code == peerpb.Code_CODE_OK {
				settled()
				p.finish(batch, b.Commands, answer, time.Since(began))
				break
			}
			if ctx.Err() != nil { // the callers see that, too
				settled()
				p.cfg.Metrics.batchStopped(b.Commands)
				return
			}
			refused := err == nil && answer.Code == peerpb.Code_CODE_REFUSED // by an older version, or a bug
			notLogged := refused || errors.Is(err, transport.ErrUnreachable) || err == nil && answer.Code == peerpb.Code_CODE_NOT_LEADER
			maybeLogged = maybeLogged || !notLogged
			p.cfg.Metrics.batchRetries.Inc()
			p.log.Debug("batch not committed yet", "number", number, "commands", len(b.Commands), "code", answer.Code, "err", err)
			pause := retryAfter
			if refused {
				p.log.Warn("leader rejects changes from this peer, trying again: do both run the same version?", "leader", answer.LeaderId)
				pause = refusedAfter
			}
			p.leader.sleep(ctx, pause)
		}
		if callers > 1 {
			// Those who now have their answers are about to propose again. Without a
			// pause they would always miss the batch of those who wait now.
			p.leader.sleep(ctx, min(time.Since(began)/4, 3*time.Millisecond))
		}
	}
}

// collect waits for a leader and returns all proposals that wait then, at least one,
// or none after ctx has ended.
func (p *proposer) collect(ctx context.Context) (batch []*proposal) {
	if !p.leader.wait(ctx) {
		return nil
	}
	select {
	case <-ctx.Done():
		return nil
	case first := <-p.queue:
		batch = append(batch, first)
	}
	for size := p.weight(batch[0].commands); size < maxBatchCommands; {
		select {
		case next := <-p.queue:
			batch = append(batch, next)
			size += p.weight(next.commands)
		default:
			return batch
		}
	}
	return batch
}

// weight returns how many commands of an ordinary size take as long to apply.
func (p *proposer) weight(commands []registry.Command) (n int) {
	const info = 3 // what an nsqd says of itself is as long as so many commands more
	for _, c := range commands {
		n++
		switch c := c.(type) {
		case registry.OpenSession:
			n += info + p.namesOf(c.Producer.ID())/namesPerCommand
		case registry.CloseSession:
			n += p.namesOf(c.Producer) / namesPerCommand
		case registry.EndOrphan:
			n += p.namesOf(c.Producer) / namesPerCommand
		}
	}
	return n
}

// namesOf returns how many names change with a session of the nsqd, as far as it matters.
func (p *proposer) namesOf(nsqd registry.ProducerID) (n int) {
	_ = p.View(func(v *store.View) error { // fails only while this peer stops
		n = v.CountNames(nsqd, sessionCommands*namesPerCommand)
		return nil
	})
	return n
}

// encode drops the proposals whose callers have gone, puts the commands of the others
// into b and encodes it. It returns none if nothing is left to propose.
func (p *proposer) encode(batch []*proposal, b *fsm.Batch) ([]*proposal, []byte) {
	b.Commands = nil
	batch = slices.DeleteFunc(batch, func(one *proposal) bool {
		if one.ctx.Err() != nil {
			p.cfg.Metrics.count(one.commands, "unavailable")
			return true
		}
		b.Commands = append(b.Commands, one.commands...)
		return false
	})
	if len(batch) == 0 {
		return nil, nil
	}
	data, err := fsm.EncodeBatch(*b)
	if err != nil {
		for _, one := range batch {
			one.finish(nil, 0, fmt.Errorf("encode commands: %w", err))
		}
		return nil, nil
	}
	return batch, data
}

// finish gives each caller the results of its commands.
func (p *proposer) finish(batch []*proposal, commands []registry.Command, answer *peerpb.ForwardResponse, took time.Duration) {
	results := make([]registry.Result, len(answer.Results))
	for i, r := range answer.Results {
		results[i] = registry.Result(r)
	}
	p.cfg.Metrics.batchDone(commands, results, took)
	if answer.Stale || len(results) != len(commands) {
		// Only this process uses this node id and epoch, and it has one batch in
		// flight: a later number cannot be in the log.
		p.cfg.OnFatal(fmt.Errorf("another process runs with the identity %s of this peer: stop it, or run 'lookupctl reset' on the data directory of this one", p.id))
		for _, one := range batch {
			one.finish(nil, 0, ErrStopped)
		}
		return
	}
	for _, one := range batch {
		one.finish(results[:len(one.commands):len(one.commands)], answer.Index, nil)
		results = results[len(one.commands):]
	}
}

// DiskLow reports whether new names must be refused.
func (p *proposer) DiskLow() bool { return p.cfg.DiskLow != nil && p.cfg.DiskLow() }

// createsName reports whether a client wants to create a name that does not exist.
// Package session decides about the names that nsqds register.
func (p *proposer) createsName(c registry.Command) (creates bool) {
	var name registry.Name
	switch c := c.(type) {
	case registry.CreateTopic:
		name.Topic = c.Topic
	case registry.CreateChannel:
		name = registry.Name(c)
	case registry.Asked:
		return p.createsName(c.Command)
	default:
		return false
	}
	err := p.View(func(v *store.View) error { creates = !v.Exists(name.Topic, name.Channel); return nil })
	return creates && err == nil
}

// appendBatch appends a batch of another peer, or of this one, and returns its results once
// it is committed. A follower refuses it and never sends it on. NOT_LEADER and REFUSED
// mean that the batch is in no log.
func (p *proposer) appendBatch(ctx context.Context, req *peerpb.ForwardRequest) *peerpb.ForwardResponse {
	leader, _ := p.leader.current()
	answer := &peerpb.ForwardResponse{Code: peerpb.Code_CODE_NOT_LEADER, LeaderId: string(leader)}
	if !p.isOpen() {
		return answer
	}
	if from := transport.From(ctx); from != "" { // else it is this peer's own
		batch, err := fsm.DecodeBatch(req.Batch) // what cannot be decoded would stop every peer
		if err == nil && batch.Origin != from {
			err = fmt.Errorf("origin %q is not the sender", batch.Origin)
		}
		if err != nil {
			p.log.Warn("rejected changes from a peer: do both run the same version?", "from", from, "err", err)
			answer.Code = peerpb.Code_CODE_REFUSED
			return answer
		}
	}
	future := p.raft.Apply(req.Batch, time.Second)
	err := awaitFuture(ctx, future)
	transferring := errors.Is(err, raft.ErrLeadershipTransferInProgress)
	p.refused.Store(transferring)
	if transferring || errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrEnqueueTimeout) {
		return answer
	}
	answer.Code = peerpb.Code_CODE_UNAVAILABLE
	if err != nil {
		p.log.Debug("batch has no result", "from", transport.From(ctx).Name(), "err", err)
		return answer
	}
	result, ok := future.Response().(fsm.BatchResult)
	if !ok {
		p.log.Error("result of a change is unknown, trying again", "type", fmt.Sprintf("%T", future.Response()))
		return answer
	}
	answer.Code, answer.Index, answer.Stale = peerpb.Code_CODE_OK, result.Index, result.Stale
	for _, r := range result.Results {
		answer.Results = append(answer.Results, byte(r))
	}
	return answer
}

// appendOwn appends a command of the leader itself, which needs no number: it does no
// harm twice.
func (p *proposer) appendOwn(ctx context.Context, c registry.Command) error {
	data, err := fsm.EncodeBatch(fsm.Batch{Commands: []registry.Command{c}})
	if err != nil {
		return err
	}
	if answer := p.appendBatch(ctx, &peerpb.ForwardRequest{Batch: data}); answer.Code != peerpb.Code_CODE_OK {
		return fmt.Errorf("not committed: %v", answer.Code)
	}
	return nil
}
