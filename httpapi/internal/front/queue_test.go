package front

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/netstack"
	"github.com/lookupd/lookupd/internal/testutil"
)

func startQueue(t *testing.T) (q *queue, stop func()) {
	t.Helper()
	q = newQueue(time.Hour)
	blockingStop, err := q.Start(netstack.Kernel)
	if err != nil {
		t.Fatal(err)
	}
	stop = func() { testutil.Await(t, blockingStop, "the queue to stop") }
	t.Cleanup(stop)
	return q, stop
}

func spin(d time.Duration) {
	for start := time.Now(); time.Since(start) < d; {
		continue
	}
}

// The test counts requests instead of measuring time, so a busy machine does not disturb it. Without a queue, about all
// of them run before the message is read.
func TestNetworkInputOvertakesRequests(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const clients, cost = 1000, 100 * time.Microsecond
	// The flood ends once this many requests have run before one message is read. It could otherwise keep the test from
	// running for minutes.
	const starvedAfter = 10 * clients
	q, _ := startQueue(t)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	if err := r.SetReadDeadline(time.Now().Add(testutil.Timeout)); err != nil {
		t.Fatal(err)
	}

	var served, sentAt atomic.Int64
	var done atomic.Bool
	var flood sync.WaitGroup
	defer func() { testutil.Await(t, flood.Wait, "the queue to release the remaining requests") }()
	defer done.Store(true)
	for range clients {
		flood.Go(func() {
			for !done.Load() {
				q.Admit()
				spin(cost)
				n := served.Add(1)
				if sent := sentAt.Load(); sent > 0 && n-sent > starvedAfter {
					done.Store(true)
				}
				if n%100 == 0 && sentAt.CompareAndSwap(0, n) {
					_, _ = w.Write([]byte{0}) // The test fails by timeout if this does.
				}
			}
		})
	}
	var delays []int64
	for range 9 {
		if _, err := r.Read(make([]byte, 1)); err != nil {
			t.Fatalf("the queue has released %d requests, want enough for the next message: %v", served.Load(), err)
		}
		delays = append(delays, served.Load()-sentAt.Swap(0))
		if done.Load() {
			t.Fatalf("over %d requests ran before a message was read, want the queue to hold them back", starvedAfter)
		}
	}
	slices.Sort(delays)
	if median := delays[len(delays)/2]; median > 3*int64(timeSlice/cost) {
		t.Errorf("so many requests ran before each message was read: %v", delays)
	}
}

func TestRequestsThatBlockDelayNobody(t *testing.T) {
	q, _ := startQueue(t)
	const clients = 1000
	var admitted, finished sync.WaitGroup
	admitted.Add(clients)
	for range clients {
		finished.Go(func() {
			if !q.Admit() {
				t.Error("a request was refused")
			}
			admitted.Done()
			admitted.Wait()
			q.Resume()
		})
	}
	testutil.Await(t, finished.Wait, "the queue to admit and resume all requests")
	if n := q.Len(); n != 0 {
		t.Errorf("%d requests are left", n)
	}
}

func TestStopReleasesEverybody(t *testing.T) {
	q, stop := startQueue(t)
	q.mu.Lock()
	q.state = yielding // No byte is in the pipe, so no time slice begins.
	q.mu.Unlock()
	var requests sync.WaitGroup
	for i, wait := range []func(){func() { q.Admit() }, q.Resume} {
		requests.Go(wait)
		testutil.Eventually(t, func() error {
			if n := q.Len(); n <= i {
				return fmt.Errorf("%d requests wait in the queue, want %d", n, i+1)
			}
			return nil
		})
	}
	stop()
	testutil.Await(t, requests.Wait, "the stopped queue to release its requests")
	for range 2 * burst {
		var admitted bool
		testutil.Await(t, func() { admitted = q.Admit() }, "a request to pass the stopped queue")
		if !admitted {
			t.Fatal("a stopped queue has refused a request")
		}
	}
}

func TestOrderOfRelease(t *testing.T) {
	q, now := newQueue(time.Second), time.Now()
	enqueue := func(list *waitList, waited time.Duration) *waiter {
		w := &waiter{ready: make(chan struct{}, 1), since: now.Add(-waited)}
		list.push(w)
		return w
	}
	timedOut, first, second := enqueue(&q.arrived, time.Minute), enqueue(&q.arrived, 0), enqueue(&q.arrived, 0)
	resumed := enqueue(&q.resumed, 0)
	for i, want := range []*waiter{timedOut, resumed, first, second} {
		if q.releaseNextLocked(now); len(want.ready) == 0 {
			t.Fatalf("release %d has woken another request", i)
		}
	}
}

func TestOvertakingIsBounded(t *testing.T) {
	for name, test := range map[string]struct {
		passed        int
		resumedWaited time.Duration
		othersArrived bool
		want          bool
	}{
		"only resumed requests wait": {resumedWaited: -time.Hour, want: true},
		"they have waited long":      {resumedWaited: maxOvertakenDelay},
		"many have passed":           {resumedWaited: -time.Hour, passed: burst},
		"a new request waits":        {resumedWaited: -time.Hour, othersArrived: true},
	} {
		q := newQueue(time.Second)
		q.passed = test.passed
		q.resumed.push(&waiter{since: time.Now().Add(-test.resumedWaited)})
		if test.othersArrived {
			q.arrived.push(&waiter{})
		}
		if got := q.mayOvertakeLocked(); got != test.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
