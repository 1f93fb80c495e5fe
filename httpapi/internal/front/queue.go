package front

import (
	"fmt"
	"io"
	"runtime"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/netstack"
)

// The queue lets consumers' requests use only the CPU time that the rest of the process leaves.
//
// Go's scheduler has no priorities. If thousands of handlers are runnable, each of Raft's messages waits behind all of
// them, and the runtime polls the network only every 10 ms while it has goroutines to run. A semaphore does not help:
// a handler that holds a slot while it waits for the leader or for a slow client would block the others.
//
// The queue therefore limits what is runnable, and a request holds nothing once it has passed. The queue releases
// requests for one time slice, and then yields until the runtime has polled the network and run what that has woken.
// To learn when this has happened, it writes a byte to a pipe, for which it waits in the network poller. Only the
// latency of other work depends on the scheduler: in any order of goroutines, every request leaves the queue.

const (
	// burst is how many requests pass without waiting between two yields.
	burst = 128
	// timeSlice is how long the queue releases waiting requests before it yields.
	timeSlice = time.Millisecond
	// congestedAfter is the delay from which the queue reports that it is congested.
	congestedAfter = 5 * time.Millisecond
	// maxOvertakenDelay is the delay of resumed requests up to which new ones may pass them.
	maxOvertakenDelay = 40 * time.Millisecond
)

type queueState int

const (
	stopped   queueState = iota // The queue is not started, and all requests pass.
	passing                     // Nobody waits, and requests pass until the burst is used up.
	yielding                    // Requests wait until the byte has arrived through the pipe.
	releasing                   // Each released request releases the next one, until the time slice ends.
)

// queue admits requests in the order of their arrival. It is safe for concurrent use.
type queue struct {
	timeout   time.Duration
	congested chan time.Duration
	waiters   sync.Pool // Each queue has its own, because a waiter's channel must stay in its synctest bubble.

	mu       sync.Mutex
	state    queueState
	pipe     io.Writer // pipe is the end to write to.
	passed   int       // passed counts the requests that have not waited, in the current burst or time slice.
	released int       // released counts the waiters that were released, but have not run yet.
	sliceEnd time.Time // sliceEnd is when the state releasing ends.
	arrived  waitList  // These requests have not begun.
	resumed  waitList  // These have, and are released first.
}

// newQueue returns a queue that refuses a request after it has waited for timeout. It delays nobody before Start.
func newQueue(timeout time.Duration) *queue {
	return &queue{
		timeout: timeout, congested: make(chan time.Duration),
		waiters: sync.Pool{New: func() any { return &waiter{ready: make(chan struct{}, 1)} }},
	}
}

// Congested returns a channel that delivers the delay of the oldest request, for as long as that is noticeable.
func (q *queue) Congested() <-chan time.Duration { return q.congested }

// Start starts the queue's goroutine. The returned function stops it, and lets all requests pass from then on.
func (q *queue) Start(stack netstack.Stack) (stop func(), err error) {
	r, w, err := stack.Pipe()
	if err != nil {
		return nil, fmt.Errorf("start the request queue: %w", err)
	}
	q.mu.Lock()
	q.state, q.pipe = passing, w
	q.mu.Unlock()

	var running sync.WaitGroup
	running.Go(func() { q.run(r) })
	return func() {
		_ = w.Close() // This fails only if stop is called twice.
		running.Wait()
	}, nil
}

// run begins a time slice for each byte in the pipe, until the other end is closed.
func (q *queue) run(pipe io.ReadCloser) {
	defer pipe.Close()
	buffer := make([]byte, 1)
	for {
		if _, err := pipe.Read(buffer); err != nil {
			break
		}
		runtime.Gosched() // The other goroutines that the poller has woken go first.
		q.beginSlice()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state = stopped
	for q.lenLocked() > 0 {
		q.releaseNextLocked(time.Now())
	}
}

// Admit blocks until a new request may begin. It returns false if that took longer than the timeout.
func (q *queue) Admit() bool { return q.wait(&q.arrived) <= q.timeout }

// Resume blocks until a request that has waited for something else may continue. Without it, an event for which
// thousands of requests wait would make all of them runnable at once.
func (q *queue) Resume() { q.wait(&q.resumed) }

// Len returns the number of requests that are waiting.
func (q *queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.lenLocked()
}

func (q *queue) lenLocked() int { return q.arrived.len + q.resumed.len }

// wait returns how long the caller has waited in the list.
func (q *queue) wait(list *waitList) time.Duration {
	q.mu.Lock()
	if q.state == passing && q.passed == burst {
		q.yieldLocked()
	}
	overtakes := list == &q.arrived && q.mayOvertakeLocked()
	if q.state == passing || q.state == stopped || overtakes {
		q.passed++
		q.mu.Unlock()
		return 0
	}
	w := q.waiters.Get().(*waiter)
	defer q.waiters.Put(w)
	w.since = time.Now()
	list.push(w)
	q.mu.Unlock()

	<-w.ready
	now := time.Now()
	q.passOn(now)
	return now.Sub(w.since)
}

// mayOvertakeLocked reports whether a new request may pass the resumed ones. It usually waits for the leader next,
// which it can do while they run.
func (q *queue) mayOvertakeLocked() bool {
	onlyResumedWait := q.arrived.len == 0 && q.resumed.len > 0
	return onlyResumedWait && q.passed < burst && q.resumed.delay(time.Now()) < maxOvertakenDelay
}

// beginSlice releases one request for each thread that can run one.
func (q *queue) beginSlice() {
	now, threads := time.Now(), runtime.GOMAXPROCS(0)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state, q.sliceEnd, q.passed = releasing, now.Add(timeSlice), 0
	if delay := max(q.arrived.delay(now), q.resumed.delay(now)); delay >= congestedAfter {
		select {
		case q.congested <- delay:
		default:
		}
	}
	for range min(threads, q.lenLocked()) {
		q.releaseNextLocked(now)
	}
}

// passOn is called by a released request when it begins to run. Its successor can run only once a thread is free, so
// the time slice holds fewer requests the more they cost.
func (q *queue) passOn(now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.released--
	switch {
	case q.state == stopped:
	case q.lenLocked() > 0 && now.Before(q.sliceEnd):
		q.releaseNextLocked(now)
	case q.released > 0: // The last one to run ends the time slice.
	case q.lenLocked() > 0:
		q.yieldLocked()
	default:
		q.state, q.passed = passing, 0
	}
}

// releaseNextLocked wakes the next request, of which there must be one. One that has timed out goes first, so that
// resumed requests cannot delay its refusal.
func (q *queue) releaseNextLocked(now time.Time) {
	list := &q.resumed
	timedOut := q.arrived.len > 0 && q.arrived.delay(now) > q.timeout
	if timedOut || q.resumed.len == 0 {
		list = &q.arrived
	}
	q.released++
	list.pop().ready <- struct{}{}
}

func (q *queue) yieldLocked() {
	q.state = yielding
	// The pipe is empty, so this does not block. It fails only if the pipe is closed, and then run releases everybody.
	_, _ = q.pipe.Write([]byte{0})
}

// waiter is a request in a queue.
type waiter struct {
	ready chan struct{} // ready has a buffer for the one value that releases the request.
	since time.Time
	next  *waiter
}

// waitList is a first-in, first-out list of waiters.
type waitList struct {
	first, last *waiter
	len         int
}

// delay returns how long the first waiter has waited, or 0 if there is none.
func (l *waitList) delay(now time.Time) time.Duration {
	if l.len == 0 {
		return 0
	}
	return now.Sub(l.first.since)
}

func (l *waitList) push(w *waiter) {
	if l.len == 0 {
		l.first = w
	} else {
		l.last.next = w
	}
	l.last = w
	l.len++
}

func (l *waitList) pop() *waiter {
	w := l.first
	l.first, w.next = w.next, nil
	l.len--
	return w
}
