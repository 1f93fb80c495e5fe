package model_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

// world is everything in one history.
//
// Simulated goroutines hold mu whenever they run, and release it only in sleep, wait and outside. Code in this package
// may therefore assume that mu is held, except in the methods that the product calls.
type world struct {
	seed       uint64
	began      time.Time
	ctx        context.Context // Canceled when the history is over.
	cancel     context.CancelFunc
	goroutines sync.WaitGroup

	mu sync.Mutex
	consensus
	oracle     oracle
	waitMode   session.WaitMode
	peers      []*peer
	nsqds      []*nsqd
	moved      []*nsqd // The former addresses of nsqds.
	ips, hosts int     // These count the IP addresses and the hosts that were added.
	failure    *failure
	events     []event

	repairMode    repairMode
	repairTraffic signal // It fires when a request about a topic, or its response, is sent.
}

// event is a line of the story. It is formatted only after a failure, so its arguments must not change.
type event struct {
	at     time.Duration
	format string
	args   []any
}

func newWorld(seed uint64, dir string) (*world, error) {
	w := &world{seed: seed, began: time.Now(), repairTraffic: newSignal()}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.oracle = newOracle(w)
	state, err := fsm.New(fsm.Config{
		Dir: dir, ClusterID: func() string { return "c" }, Logger: slog.New(slog.DiscardHandler),
		OnFatal: func(err error) { w.failf("the state machine stopped: %v", err) },
		OnChange: func(_ uint64, c registry.Command) {
			last := w.log[len(w.log)-1]
			last.changes = append(last.changes, c)
		},
	})
	if err != nil {
		return nil, err
	}
	w.consensus = newConsensus(state)
	return w, nil
}

// run runs a script, and then stops everything.
func (w *world) run(script func()) error {
	w.mu.Lock()
	script()
	w.cancel()
	for _, n := range w.nsqds {
		n.stop(false)
	}
	for _, p := range w.peers {
		p.kill()
	}
	w.mu.Unlock()
	w.goroutines.Wait()
	for _, p := range w.peers {
		p.snapshot.release()
	}
	w.head.release()
	return w.fsm.Close()
}

// spawn starts a simulated goroutine.
func (w *world) spawn(f func()) {
	w.goroutines.Go(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		f()
	})
}

// after calls f later, unless the history is over by then. f must not sleep or wait.
func (w *world) after(d time.Duration, f func()) {
	time.AfterFunc(d, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.ctx.Err() == nil {
			f()
		}
	})
}

// outside calls f without the mutex. All calls into the product go through it.
func (w *world) outside(f func()) {
	w.mu.Unlock()
	defer w.mu.Lock()
	f()
}

func (w *world) sleep(d time.Duration) { w.outside(func() { time.Sleep(d) }) }

// signal wakes the goroutine that waits for a condition.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// wait blocks until done returns true or timeout fires, and returns the last result of done. timeout may be nil.
func (w *world) wait(s signal, timeout <-chan time.Time, done func() bool) bool {
	for expired := false; !expired && !done(); {
		w.outside(func() {
			select {
			case <-s:
			case <-timeout:
				expired = true
			}
		})
	}
	return done()
}

// now returns the time since the start of the history.
func (w *world) now() time.Duration { return time.Since(w.began) }

// draw returns a number below n. It depends on the seed, the time and salt, but not on the order in which goroutines
// call it.
func (w *world) draw(n int64, salt string) int64 {
	x := w.seed*0x9e3779b97f4a7c15 ^ uint64(w.now())
	for i := range len(salt) {
		x = (x ^ uint64(salt[i])) * 0x100000001b3
	}
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return int64((x ^ x>>31) % uint64(n))
}

func (w *world) oneIn(n int64, salt string) bool { return w.draw(n, salt) == 0 }

func (w *world) between(low, high time.Duration, salt string) time.Duration {
	return low + time.Duration(w.draw(int64(high-low), salt))
}

func (w *world) notef(format string, args ...any) {
	if w.failure == nil {
		w.events = append(w.events, event{w.now(), format, args})
	}
}

// failf fails the history for a reason that no rule of the oracle covers.
func (w *world) failf(format string, args ...any) { w.fail("", fmt.Sprintf(format, args...)) }

// fail records the first failure of the history.
func (w *world) fail(broken rule, message string) {
	if w.failure == nil && w.ctx.Err() == nil {
		w.notef("FAILED: %s", message)
		w.failure = &failure{seed: w.seed, rule: broken, message: message}
	}
}

func (w *world) story() string {
	var b strings.Builder
	for _, e := range w.events {
		fmt.Fprintf(&b, "%11.6f  %s\n", e.at.Seconds(), fmt.Sprintf(e.format, e.args...))
	}
	return b.String()
}
