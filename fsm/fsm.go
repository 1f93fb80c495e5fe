package fsm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// Config is what an FSM needs.
type Config struct {
	// Dir is where the state files go, an empty directory.
	Dir string
	// ClusterID goes into snapshots, and those of another cluster are refused.
	// It is asked at each snapshot and restore.
	ClusterID func() string
	Logger    *slog.Logger
	// OnFatal is called once, when the state cannot follow the log any more,
	// and ends the process. If it returns, as in tests, the FSM changes nothing
	// any more and responds to entries with the error.
	OnFatal func(error)
	// Room, if set, returns an error unless so many bytes fit on the disk. What does not
	// fit is not begun.
	Room func(bytes int64) error
	// Took, if set, is told how long each transaction took that applied entries. It is
	// called before anybody is told of them, and holds up the next ones.
	Took func(time.Duration)
	// OnChange, if set, is called for each command that changes the registry, with the index of
	// its entry, just before the change becomes visible. It must not block.
	OnChange func(index uint64, command registry.Command)
	// Retry, if set, runs each transaction that applies entries, and may repeat it after an
	// error. The error that it returns is fatal.
	Retry func(transaction func() error) error
}

// FSM is raft's state machine over a store.State. Package doc has who calls what.
type FSM struct {
	applied
	config  Config
	state   atomic.Pointer[store.State]
	unsaved atomic.Int64 // see Unsaved
	changes atomic.Uint64
	feed    Feed
	marks   atomic.Pointer[[]HashMark]
	retired sync.WaitGroup // states that Restore replaced and that have readers still

	// Raft's FSM goroutine alone.
	files  int    // state files made
	path   string // of the state
	failed error  // what OnFatal was told
	// incomparable is true while the state may differ from that of a healthy peer. It then gets no HashMark.
	incomparable bool
}

var _ raft.BatchingFSM = (*FSM)(nil)

// New returns an FSM with an empty state; raft fills it from its snapshot and log.
func New(config Config) (*FSM, error) {
	if config.Retry == nil {
		config.Retry = func(transaction func() error) error { return transaction() }
	}
	f := &FSM{config: config, feed: Feed{more: make(chan struct{})}, applied: applied{waiters: map[chan struct{}]uint64{}}}
	f.path = f.nextFile()
	state, err := store.CreateState(f.path)
	if err != nil {
		return nil, err
	}
	f.state.Store(state)
	return f, nil
}

// nextFile returns a fresh name: a restored state lives beside the old one until its last reader is done.
func (f *FSM) nextFile() string {
	f.files++
	return filepath.Join(f.config.Dir, fmt.Sprintf("state-%d.db", f.files))
}

// ConfigurationIndex returns the index of the last raft configuration applied, 0 if none
// was: raft's own GetConfiguration does not tell it.
func (f *FSM) ConfigurationIndex() (index uint64) {
	_ = f.View(func(v *store.View) error { index = v.ConfigurationIndex(); return nil }) // a closed state changes nothing any more
	return index
}

// Unsaved returns how many commands were applied since the latest snapshot: a
// restart applies them again.
func (f *FSM) Unsaved() int { return int(f.unsaved.Load()) }

// Transactions counts those that apply entries, at their beginning and at their end: it
// is odd while one is under way.
func (f *FSM) Transactions() uint64 { return f.changes.Load() }

// Progress returns a value that changes while entries are applied, even within one command.
func (f *FSM) Progress() uint64 { return f.changes.Load() + f.state.Load().Steps() }

// Feed returns the changes as they are applied.
func (f *FSM) Feed() *Feed { return &f.feed }

// View calls fn with a view of the state that stays as it is until fn returns,
// also when a snapshot is restored meanwhile. Its index may be above Applied's
// for a moment. Errors are fn's and store.State.View's.
func (f *FSM) View(fn func(*store.View) error) error {
	for {
		state := f.state.Load()
		began := false
		err := state.View(func(v *store.View) error {
			began = true
			return fn(v)
		})
		replaced := !began && errors.Is(err, store.ErrStateClosed) && f.state.Load() != state
		if !replaced {
			return err
		}
	}
}

// Close closes the state. It waits for Views and snapshots under way and is called
// after raft has stopped. A second call does nothing.
func (f *FSM) Close() error {
	f.retired.Wait()
	return f.state.Load().Close()
}

// applied is the index that readers wait for.
type applied struct {
	mu          sync.Mutex
	index, term uint64
	waiters     map[chan struct{}]uint64 // closed once the index is reached
}

// Applied returns index and term of the last entry that is committed to the
// state and told by the Feed.
func (a *applied) Applied() (index, term uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.index, a.term
}

// publish sets the index and wakes those who wait for it or a lower one.
func (a *applied) publish(index, term uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.index, a.term = index, term
	for reached, at := range a.waiters {
		if at <= index {
			close(reached)
			delete(a.waiters, reached)
		}
	}
}

// WaitApplied returns nil once Applied's index is at least index, or ctx's error.
func (a *applied) WaitApplied(ctx context.Context, index uint64) error {
	a.mu.Lock()
	if a.index >= index {
		a.mu.Unlock()
		return nil
	}
	reached := make(chan struct{})
	a.waiters[reached] = index
	a.mu.Unlock()
	select {
	case <-reached:
		return nil
	case <-ctx.Done():
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.waiters, reached)
	return ctx.Err()
}
