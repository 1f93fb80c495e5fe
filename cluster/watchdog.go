package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// stuckAfter is how many looks in a row may find no progress. An attempt to commit a
	// batch has forwardWithin, which is less.
	stuckAfter = 6
	// hungAfter is how many may before the process ends.
	hungAfter = 30
)

// ErrStuck: this peer does not do its work, although others may.
var ErrStuck = errors.New("this peer is stuck")

// watchdog judges whether this peer works, by what it gets done: heartbeats go on when
// the disk, raft or the registry hangs. Leadership, the process' end, /livez, /readyz,
// systemd and the status depend on its word.
//
// A peer that is stuck sends no heartbeats and asks for no votes, so that another one
// leads. If it stays so, the process ends, to be started again.
type watchdog struct {
	*peer
	signs  []*sign
	pings  atomic.Uint64 // of raft's main loop, sent and answered: odd while one is under way
	looked atomicTime
	stuck  atomic.Pointer[trouble] // nil while this peer works
}

// sign is something that goes on in a peer that works.
type sign struct {
	what string // is wrong if it does not
	// at returns 0 if nothing is to be done, else a number that changes with progress.
	at func() uint64
	// lasting: only another process can mend it.
	lasting bool

	last  uint64
	still int // looks in a row without progress
}

// trouble is a sign that has stood still for too long.
type trouble struct {
	what  string
	since time.Time
}

func newWatchdog(p *proposer) *watchdog {
	w := &watchdog{peer: p.peer}
	leads := func() bool { return p.raft.State() == raft.Leader }
	w.signs = []*sign{
		{what: "raft does not answer", at: func() uint64 {
			// It may have a snapshot to load, or a queue of entries that are applied meanwhile.
			if ping := underWay(w.pings.Load()); ping > 0 && !p.net.Installing() {
				applied, _ := p.fsm.Applied()
				return ping + applied
			}
			return 0
		}},
		{what: "a change of its registry does not end", at: func() uint64 { return underWay(p.fsm.Transactions()) }},
		{what: "an attempt to commit changes does not end", at: func() uint64 { return underWay(p.attempts.Load()) }},
		{what: "the other peers do not take its changes", at: func() uint64 {
			if commit := p.raft.CommitIndex(); leads() && p.raft.LastIndex() > commit {
				return commit + 1
			}
			return 0
		}},
		{what: "raft refuses changes because of a leadership transfer that does not end (hashicorp/raft #696)", lasting: true, at: func() uint64 {
			if p.refused.Swap(false) && leads() {
				return 1
			}
			return 0
		}},
	}
	return w
}

// underWay returns n if it is odd, else 0.
func underWay(n uint64) uint64 { return n % 2 * n }

// lookEvery is the time between two looks of the watchdog.
func (p *peer) lookEvery() time.Duration {
	return time.Duration(max(p.cfg.RaftTiming, 1) * float64(raftTimeout))
}

// run looks until ctx ends. It counts looks, not time: a process that was paused is not stuck.
func (w *watchdog) run(ctx context.Context) {
	w.looked.advance(time.Now())
	every(ctx, w.lookEvery(), func(context.Context) {
		w.ping()
		w.look()
		w.looked.advance(time.Now())
	})
}

// ping asks raft's main loop for what it refuses in every state, and waits for no answer.
func (w *watchdog) ping() {
	if underWay(w.pings.Load()) > 0 {
		return
	}
	w.pings.Add(1)
	go func() { // ends with raft
		_ = w.raft.BootstrapCluster(raft.Configuration{}).Error()
		w.pings.Add(1)
	}()
}

func (w *watchdog) look() {
	// A peer that waits for disk space makes no progress, but a restart would not help it.
	waiting := w.diskFull.err() != nil
	worst := w.signs[0]
	for _, s := range w.signs {
		if at := s.at(); at > 0 && at == s.last && !waiting {
			s.still++
		} else {
			s.last, s.still = at, 0
		}
		if s.still > worst.still {
			worst = s
		}
	}
	before := w.stuck.Load()
	switch {
	case worst.still < stuckAfter && before != nil:
		w.stuck.Store(nil)
		w.availability.stuck.clear()
		w.log.Info("this peer has recovered", "after", time.Since(before.since).Round(time.Second))
	case worst.still >= stuckAfter && before == nil:
		w.stuck.Store(&trouble{what: worst.what, since: time.Now().Add(-stuckAfter * w.lookEvery())})
		w.availability.stuck.set(fmt.Errorf("%w: %s", ErrStuck, worst.what), stuckAfter*w.lookEvery())
		w.log.Error("this peer is stuck: it gives up leadership, and exits unless it recovers", "why", worst.what, "exits_in", (hungAfter-stuckAfter)*w.lookEvery())
	}
	w.net.Silence(waiting || worst.still >= stuckAfter)
	ends := hungAfter
	if worst.lasting {
		ends = stuckAfter
	}
	if worst.still == ends {
		w.cfg.OnFatal(fmt.Errorf("%w: %s", ErrStuck, worst.what))
	}
}

// Works returns nil, or ErrStuck with the reason.
func (w *watchdog) Works() error {
	if t := w.stuck.Load(); t != nil {
		return fmt.Errorf("%w for %s: %s", ErrStuck, time.Since(t.since).Round(time.Second), t.what)
	}
	return nil
}

// Alive returns an error if not even the watchdog runs: the process must be ended from outside.
// That others are down is no reason.
func (w *watchdog) Alive() error {
	if last, began := w.looked.get(); began && time.Since(last) > hungAfter*w.lookEvery() {
		return fmt.Errorf("%w: its watchdog has not run for %s", ErrStuck, time.Since(last).Round(time.Second))
	}
	return nil
}
