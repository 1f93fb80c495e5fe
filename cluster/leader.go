package cluster

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/registry"
)

// leaderWatch tracks the leader that the local Raft knows, and lets goroutines wait for a change.
type leaderWatch struct{ latest atomic.Pointer[leadership] }

// leadership is a period during which the known leader stays the same.
type leadership struct {
	id     registry.NodeID // Empty if no leader is known.
	since  time.Time
	ctx    context.Context // Canceled when the period ends.
	cancel context.CancelFunc
}

func newLeaderWatch() *leaderWatch {
	l := &leaderWatch{}
	l.set("")
	return l
}

// Leader returns the leader's name, or "" if none is known.
func (l *leaderWatch) Leader() string { return l.current().id.Name() }

// HasLeader reports whether this peer knows a leader. Use Serving to find out whether it can serve.
func (l *leaderWatch) HasLeader() bool { return l.current().id != "" }

func (l *leaderWatch) current() *leadership { return l.latest.Load() }

// set records a change of leader and wakes all waiters.
func (l *leaderWatch) set(id registry.NodeID) {
	ctx, cancel := context.WithCancel(context.Background())
	if previous := l.latest.Swap(&leadership{id: id, since: time.Now(), ctx: ctx, cancel: cancel}); previous != nil {
		previous.cancel()
	}
}

// absentFor returns how long no leader has been known, or 0 if one is.
func (l *leaderWatch) absentFor() time.Duration {
	if leader := l.current(); leader.id == "" {
		return time.Since(leader.since)
	}
	return 0
}

// wait blocks until a leader is known. It returns false if ctx is done.
func (l *leaderWatch) wait(ctx context.Context) bool {
	for leader := l.current(); leader.id == ""; leader = l.current() {
		select {
		case <-ctx.Done():
			return false
		case <-leader.ctx.Done():
		}
	}
	return ctx.Err() == nil
}

// sleep blocks until d has passed, the leader changes, or ctx is done.
func (l *leaderWatch) sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-l.current().ctx.Done():
	case <-time.After(d):
	}
}

// follow keeps the watch up to date until ctx is done. Raft drops observations while others are queued, so
// they serve only as a signal to read the current leader.
func (l *leaderWatch) follow(ctx context.Context, r *replica, log *slog.Logger, metrics *Metrics) {
	changes := make(chan raft.Observation, 16)
	observer := raft.NewObserver(changes, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	})
	r.RegisterObserver(observer)
	defer r.DeregisterObserver(observer)
	var leaderTerm uint64 // The latest term in which a leader was known.
	for {
		if previous, id := l.current().id, r.leaderID(); id != previous {
			l.set(id)
			term := r.CurrentTerm()
			// The metric counts new terms, not finding the first leader or the same one again.
			if id != "" {
				if leaderTerm != 0 && leaderTerm != term {
					metrics.leaderChanges.Inc()
				}
				leaderTerm = term
			}
			log.Info("leader changed",
				"from", cmp.Or(previous.Name(), "none"), "to", cmp.Or(id.Name(), "none"), "term", term)
		}
		select {
		case <-ctx.Done():
			return
		case <-changes:
		}
	}
}
