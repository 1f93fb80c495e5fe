package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/store"
)

// Consistency is the guarantee that a read requires.
type Consistency int

const (
	// Linearizable reads reflect every write that was acknowledged before they began.
	Linearizable Consistency = iota
	// Stale reads use the local state without contacting the leader.
	Stale
)

// ReadInfo describes the state that a read used.
type ReadInfo struct {
	Index    uint64 // Index is the last applied log index.
	Leader   string // Leader is the name of the known leader, or "".
	Stale    bool
	StaleFor time.Duration // StaleFor is an upper bound on the age of the state.
}

const (
	// barrierInterval is how often an idle peer runs a read barrier.
	barrierInterval = time.Second
	// A barrier is retried after barrierBackoff, or after outageBackoff once barriers have failed for a while.
	barrierBackoff = 5 * time.Millisecond
	outageBackoff  = 250 * time.Millisecond
)

var errOldFormat = errors.New("the cluster format has not risen yet")

// reader gives access to the local state, and lets callers wait until it is up to date.
type reader struct {
	metrics      *Metrics
	timeouts     *timeouts
	fsm          *fsm.FSM
	index        *readIndex
	leader       *leaderWatch
	availability *availability
	startCheck   *startCheck
	lifetime     context.Context // Canceled when the Node closes.

	lastBarrier atomicTime    // When the most recent successful barrier began.
	readyAt     atomic.Uint64 // The applied index after the first barrier.
}

// View runs fn on the local state, which may be out of date. Call Await first to prevent that.
func (r *reader) View(fn func(*store.View) error) error { return r.fsm.View(fn) }

// Feed returns the stream of registry changes that this peer applies.
func (r *reader) Feed() *fsm.Feed { return r.fsm.Feed() }

// WaitApplied blocks until this peer has applied the entry at index, or ctx is done.
func (r *reader) WaitApplied(ctx context.Context, index uint64) error {
	return r.fsm.WaitApplied(ctx, index)
}

// Await blocks until the local state satisfies c. A linearizable read fails with ErrNoQuorum when
// ctx is done, or immediately if the peer has been unavailable for a while. Any read fails with
// ErrNotReady until the first barrier has completed. A later View may see a higher index.
func (r *reader) Await(ctx context.Context, c Consistency) (ReadInfo, error) {
	var err error
	if c == Linearizable {
		if err = r.failFast(); err != nil {
			r.metrics.barrierFailed(err)
		} else {
			_, err = r.ReadBarrier(ctx)
		}
	}
	info := ReadInfo{Stale: c == Stale, Leader: r.leader.Leader()}
	if err := cmp.Or(r.availability.Ready(), err); err != nil {
		return info, err
	}
	info.StaleFor = time.Since(r.lastBarrier.load())
	info.Index, _ = r.fsm.Applied()
	return info, nil
}

// failFast returns an error if waiting for a barrier is pointless: the disk is full, or barriers
// have failed for a while and no new leader has appeared lately.
func (r *reader) failFast() error {
	if err := r.availability.diskFull.err(); err != nil {
		return err
	}
	if r.availability.reads.age() < r.timeouts.failFast {
		return nil
	}
	if leader := r.leader.current(); leader.id != "" && time.Since(leader.since) < r.timeouts.barrier {
		return nil
	}
	return r.availability.reads.err()
}

// ReadBarrier blocks until this peer has applied every write that any peer acknowledged before the
// call, and returns an index that covers them. It retries until ctx is done, and then returns
// ErrNoQuorum. If a leader has confirmed the read but this peer lags, the error also wraps ErrOverloaded.
func (r *reader) ReadBarrier(ctx context.Context) (uint64, error) {
	start := time.Now()
	for {
		leader := r.leader.current()
		index, err := r.index.get(ctx)
		confirmed := err == nil
		if confirmed {
			err = r.WaitApplied(ctx, index)
		}
		if err == nil && r.availability.Ready() != nil {
			err = r.awaitFitToServe(ctx, index)
			confirmed = err == nil
		}
		if err == nil {
			if r.availability.Ready() != nil {
				applied, _ := r.fsm.Applied()
				r.readyAt.CompareAndSwap(0, applied)
			}
			r.lastBarrier.advance(start)
			r.availability.reads.clear()
			r.availability.starting.clear()
			r.metrics.barriersOK.Inc()
			r.metrics.barrierSeconds.Observe(time.Since(start).Seconds())
			return index, nil
		}
		if ctx.Err() != nil || r.lifetime.Err() != nil {
			cause := ErrNoQuorum
			if confirmed && r.availability.isWorking() {
				cause = errApplyLag
			}
			r.metrics.barrierFailed(cause)
			return 0, fmt.Errorf("%w: %w", cause, err)
		}
		r.backOff(ctx, leader)
	}
}

// awaitFitToServe is the condition of the first barrier, and so of readiness. The format must be fsm.OldestFormat or
// later, and during an upgrade the start check must pass.
func (r *reader) awaitFitToServe(ctx context.Context, index uint64) error {
	if !hasSupportedFormat(r.fsm) {
		return errOldFormat
	}
	if !r.startCheck.isNeeded() {
		return nil
	}
	select {
	case <-r.startCheck.begin(index):
		return nil
	case <-ctx.Done():
	case <-r.lifetime.Done():
	}
	return errNotCompared
}

// backOff blocks until a barrier that failed under leader is worth retrying. Every nsqd session may have
// a barrier pending during an outage, and their retries would take the CPU from fallback responses.
func (r *reader) backOff(ctx context.Context, leader *leadership) {
	var retry <-chan time.Time // Without a leader, only a new one can help.
	if leader.id != "" {
		backoff := barrierBackoff
		if r.failFast() != nil {
			backoff = outageBackoff
		}
		retry = time.After(backoff)
	}
	select {
	case <-ctx.Done():
	case <-r.lifetime.Done():
	case <-leader.ctx.Done():
	case <-retry:
	}
}

// run performs a barrier whenever none has succeeded for barrierInterval. This bounds the age of
// stale reads and detects that the peer cannot serve. It calls onReady after the first success.
func (r *reader) run(ctx context.Context, onReady func()) {
	onReady = sync.OnceFunc(onReady)
	timeout := r.timeouts.barrier
	for ctx.Err() == nil {
		last := r.lastBarrier.load()
		if !last.IsZero() {
			onReady()
		}
		if wait := barrierInterval - time.Since(last); wait > 0 && r.availability.reads.err() == nil {
			periodic.Sleep(ctx, wait)
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, timeout)
		_, err := r.ReadBarrier(attempt)
		cancel()
		switch {
		case err == nil || !r.lastBarrier.load().Equal(last):
		case errors.Is(err, ErrOverloaded):
			r.availability.reads.set(errApplyLag, timeout)
		default:
			r.availability.reads.set(errBarrierTimeout, timeout)
		}
	}
}

// Save writes a snapshot with consistency c to an unlinked temporary file, which the caller must
// close. It returns the errors of Await, or store.ErrDiskLow.
func (r *reader) Save(ctx context.Context, c Consistency) (*os.File, ReadInfo, error) {
	read, err := r.Await(ctx, c)
	if err != nil {
		return nil, read, err
	}
	file, info, err := r.fsm.Save()
	read.Index = info.Index
	return file, read, err
}

// ReadyAt returns the applied index at which this peer became ready. ok is false until then.
func (r *reader) ReadyAt() (index uint64, ok bool) {
	index = r.readyAt.Load()
	return index, index > 0
}

// atomicTime is a time that only moves forward. It is safe for concurrent use.
type atomicTime struct{ p atomic.Pointer[time.Time] }

// load returns the zero time until advance has been called.
func (a *atomicTime) load() time.Time {
	if t := a.p.Load(); t != nil {
		return *t
	}
	return time.Time{}
}

// advance stores t unless the stored time is later.
func (a *atomicTime) advance(t time.Time) {
	for {
		old := a.p.Load()
		if old != nil && !old.Before(t) || a.p.CompareAndSwap(old, &t) {
			return
		}
	}
}
