package session

import (
	"context"
	"slices"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/registry"
)

// barrierTimeout is how long a session waits for a read barrier before it checks whether it still needs one.
const barrierTimeout = 10 * time.Second

// run is the session's goroutine. It commits one batch at a time, and exits when there is no other.
func (s *session) run() {
	for b := s.takeNext(); b != nil; b = s.takeNext() {
		for err := s.commit(b); err != nil; err = s.commit(b) {
			if s.sleep(time.After(time.Second), nil) {
				return
			}
			s.log.Error("cannot update the registry for an nsqd, trying again", "err", err)
		}
		if !s.finish(b) {
			return
		}
	}
}

// sleep waits for one of the channels, and reports whether the peer is stopping.
func (s *session) sleep(timer <-chan time.Time, wake <-chan struct{}) (stopping bool) {
	select {
	case <-timer:
	case <-wake:
	case <-s.m.ctx.Done():
	}
	return s.m.ctx.Err() != nil
}

// takeNext waits until the next batch is due and puts it in flight. It returns nil if the peer is stopping.
func (s *session) takeNext() *batch {
	for {
		s.m.mu.Lock()
		b := s.next
		delay := time.Until(b.due)
		if b.awaitedUntil.Load() != nil {
			delay = 0
			if b.reservation != nil {
				b.reservation.Cancel() // Later batches would otherwise wait for a reservation that nobody uses.
			}
		}
		if delay <= 0 {
			s.inFlight, s.next = b, nil
		}
		s.m.mu.Unlock()
		if delay <= 0 {
			return b
		}
		if s.sleep(time.After(delay), s.wake) {
			return nil
		}
	}
}

// finish releases the clients that wait for b, and reports whether there is another batch.
func (s *session) finish(b *batch) (more bool) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	close(b.done)
	s.inFlight = nil
	if s.next == nil && len(s.connections) == 0 {
		delete(s.m.sessions, s.producer)
	}
	return s.next != nil
}

// commit proposes the difference between a batch and the registry, until nothing of the batch is left.
//
// This peer's state may lag behind the log. A difference is proposed all the same, because a command that changes
// nothing does no harm. Only where there seems to be no difference does commit need a read barrier.
func (s *session) commit(b *batch) error {
	needsBarrier := false
	for {
		switch s.readiness(b) {
		case nothingToClose:
			return nil
		case awaitsReopening:
			if s.sleep(nil, s.wake) {
				return ErrStopped
			}
			continue
		}
		// What is proposed without a leader would be outdated by the time there is one.
		needsBarrier = needsBarrier || !s.m.cfg.Cluster.HasLeader()
		if needsBarrier && !s.m.barrier() {
			if s.m.ctx.Err() != nil {
				return ErrStopped
			}
			continue
		}
		p, err := s.plan(b, needsBarrier)
		if err != nil {
			return err
		}
		needsBarrier = true // Any further plan of this batch must see the outcome of this one.
		if p == nil {
			continue
		}
		results, err := s.propose(p)
		if err != nil {
			return err
		}
		if complete := s.record(b, p, results); complete {
			return nil
		}
	}
}

// readiness says whether a session can plan a batch.
type readiness int

const (
	readyToPlan     readiness = iota
	awaitsReopening           // The leader has closed the session, and no connection has shown a sign of life since.
	nothingToClose            // The last connection has ended, and the registry has no session to close.
)

// readiness returns whether b can be planned. It drops the changes of a session that has nothing to close.
func (s *session) readiness(b *batch) readiness {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	switch connected := len(s.connections) > 0; {
	case connected && s.presence == lost:
		return awaitsReopening
	case !connected && s.openedAt == 0:
		s.presence = absent
		s.setChangesLocked(b, nil)
		return nothingToClose
	}
	return readyToPlan
}

func (m *Manager) barrier() (ok bool) {
	ctx, cancel := context.WithTimeout(m.ctx, barrierTimeout)
	defer cancel()
	_, err := m.cfg.Cluster.ReadBarrier(ctx)
	return err == nil
}

// propose commits the commands of a plan and advances its index. It stops early if the session is not open.
func (s *session) propose(p *plan) (all []registry.Result, _ error) {
	for part := range slices.Chunk(p.commands, cluster.MaxProposalCommands) {
		results, index, err := s.m.cfg.Cluster.Propose(s.m.ctx, part...)
		if err != nil {
			return nil, err
		}
		all, p.index = append(all, results...), index
		if p.presence != absent && slices.Contains(results, registry.ResultSessionNotOpen) {
			break
		}
	}
	return all, nil
}

// record updates the session with the results of a plan, and reports whether the batch is complete. Otherwise the batch
// keeps the changes that must be proposed again.
func (s *session) record(b *batch, p *plan, results []registry.Result) (complete bool) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	now, isCurrent := time.Now(), s.id == p.id
	b.index = p.index
	switch {
	case p.presence == absent:
		s.openedAt = 0
	case slices.Contains(results, registry.ResultSessionNotOpen):
		if isCurrent {
			s.loseLocked(now)
			signal(s.m.behind)
		}
		return false
	case p.opens:
		s.openedAt, s.needsSweep = p.index, true // The session may have taken over names from an earlier one.
	}
	if isCurrent && s.presence != lost {
		s.presence = p.presence
	}
	if p.partial {
		return false
	}
	retry := refusedAsDeleted(b, p, results)
	for _, name := range p.registers {
		if _, again := retry[name]; !again {
			s.m.pending.settle(name, b.changes[name].after, p.index)
			s.settleTransientLocked(name, b.changes[name].after)
		}
	}
	s.setChangesLocked(b, retry)
	return len(retry) == 0
}

// refusedAsDeleted returns the changes whose commands a deletion has overtaken. The next plan sees that deletion.
func refusedAsDeleted(b *batch, p *plan, results []registry.Result) map[registry.Name]change {
	refused := map[registry.Name]change{}
	for i, result := range results {
		if result != registry.ResultDeleted {
			continue
		}
		created, _ := registry.Creates(registry.Unwrap(p.commands[i]))
		for _, name := range []registry.Name{created, {Topic: created.Topic}} { // The command stood for the topic too.
			if ch, found := b.changes[name]; found {
				refused[name] = ch.withoutUnregister()
			}
		}
	}
	return refused
}

func (s *session) setChangesLocked(b *batch, changes map[registry.Name]change) {
	s.m.queued += len(changes) - len(b.changes)
	b.changes = changes
}
