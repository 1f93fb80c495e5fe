package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/periodic"
)

const (
	// stuckChecks is the number of consecutive checks without progress after which a peer is stuck.
	// Together they must take longer than timeouts.forward.
	stuckChecks = 6
	// fatalChecks is the number of such checks after which the process exits.
	fatalChecks = 30
)

// watchdog detects that this peer has stopped making progress. Raft cannot, because it keeps
// sending heartbeats while the disk, its main loop or the state machine hangs.
//
// A stuck peer sends no heartbeats or vote requests, so that another peer becomes the leader. If it
// does not recover, it exits, and its supervisor restarts it.
type watchdog struct {
	log          *slog.Logger
	onFatal      func(error)
	interval     time.Duration
	silence      func(bool)
	availability *availability
	signals      []*progressSignal

	lastCheck atomicTime
}

// progressSignal is one activity that the watchdog monitors.
type progressSignal struct {
	problem string // What operators are told when the activity stalls.
	// sample returns 0 if there is no work, and otherwise a value that changes with progress.
	sample func() uint64
	// needsRestart makes the process exit without waiting for a recovery.
	needsRestart bool

	last    uint64
	stalled int // The number of consecutive checks without progress.
}

// limit returns the number of checks without progress after which the process exits.
func (s *progressSignal) limit() int {
	if s.needsRestart {
		return stuckChecks
	}
	return fatalChecks
}

func progressSignals(
	ctx context.Context, r *replica, state *fsm.FSM, network *transport.Network, p *proposer,
) []*progressSignal {
	var pings atomic.Uint64
	mainLoop := func() uint64 {
		if inFlight(pings.Load()) == 0 {
			pings.Add(1)
			go func() { // Exits with ctx at the latest.
				_ = r.ping(ctx)
				pings.Add(1)
			}()
		}
		// A main loop that installs a snapshot, or waits while entries are applied, is only busy.
		if ping := inFlight(pings.Load()); ping > 0 && !network.Installing() {
			applied, _ := state.Applied()
			return ping + applied + state.Progress()
		}
		return 0
	}
	// A transaction that is only long must not end the peer, because it would be just as long at every restart.
	transaction := func() uint64 {
		if inFlight(state.Transactions()) > 0 {
			return state.Progress()
		}
		return 0
	}
	replication := func() uint64 {
		if commit := r.CommitIndex(); r.State() == raft.Leader && r.LastIndex() > commit {
			return commit + 1
		}
		return 0
	}
	transfer := func() uint64 {
		if p.transferring.Swap(false) && r.State() == raft.Leader {
			return 1
		}
		return 0
	}
	return []*progressSignal{
		{problem: "raft does not respond", sample: mainLoop},
		{problem: "a write to its registry hangs", sample: transaction},
		{problem: "an attempt to commit changes hangs", sample: func() uint64 { return inFlight(p.attempts.Load()) }},
		{problem: "the other peers do not acknowledge its log entries", sample: replication},
		{problem: "a leadership transfer hangs (hashicorp/raft #696)", sample: transfer, needsRestart: true},
	}
}

// inFlight takes a counter that is incremented before and after each operation. It returns the
// counter during an operation, and 0 between operations.
func inFlight(counter uint64) uint64 { return counter % 2 * counter }

// run checks for progress until ctx is done. It counts checks instead of measuring time, so that a
// process that was paused does not consider itself stuck.
func (w *watchdog) run(ctx context.Context) {
	w.lastCheck.advance(time.Now())
	periodic.Run(ctx, w.interval, func(context.Context) {
		w.check()
		w.lastCheck.advance(time.Now())
	})
}

func (w *watchdog) check() {
	// A peer that waits for disk space makes no progress, but a restart would not help it.
	diskFull := w.availability.diskFull.err() != nil
	worst := w.signals[0]
	for _, s := range w.signals {
		if value := s.sample(); value > 0 && value == s.last && !diskFull {
			s.stalled++
		} else {
			s.last, s.stalled = value, 0
		}
		if s.stalled > worst.stalled {
			worst = s
		}
	}
	stuck, stuckFor := worst.stalled >= stuckChecks, w.availability.stuck.age()
	w.silence(stuck || diskFull)
	switch {
	case !stuck && stuckFor > 0:
		w.availability.stuck.clear()
		w.log.Info("this peer has recovered", "after", stuckFor.Round(time.Second))
	case stuck && stuckFor == 0:
		w.availability.stuck.set(unavailableError{ErrStuck, worst.problem}, stuckChecks*w.interval)
		w.log.Error("this peer is stuck: it gives up leadership, and exits unless it recovers",
			"why", worst.problem, "exits_in", (fatalChecks-stuckChecks)*w.interval)
	}
	// The limits differ, so the signal that reaches its limit need not be the one that has stalled longest.
	for _, s := range w.signals {
		if s.stalled == s.limit() {
			w.onFatal(fmt.Errorf("%w: %s", ErrStuck, s.problem))
			return
		}
	}
}

// Works returns an error that wraps ErrStuck while this peer makes no progress.
func (w *watchdog) Works() error { return w.availability.stuck.err() }

// Alive is the liveness check. It fails only if the watchdog itself has stopped running, in which
// case a supervisor must restart the process. It does not depend on other peers.
func (w *watchdog) Alive() error {
	if last := w.lastCheck.load(); !last.IsZero() && time.Since(last) > fatalChecks*w.interval {
		return fmt.Errorf("%w: its watchdog has not run for %s", ErrStuck, time.Since(last).Round(time.Second))
	}
	return nil
}
