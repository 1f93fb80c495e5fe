package session_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/session"
)

// TestACrowdDoesNotWaitTogether: of thousands of nsqds that start at once, all give up after a
// second. Their answers must not all become due at the same moment before that.
func TestACrowdDoesNotWaitTogether(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		const nsqds, waiting = 300, 100
		m := newManager(t, f, session.Limits{})
		f.be(func() { f.slow = true })
		took := make([]time.Duration, nsqds)
		var all sync.WaitGroup
		for i := range took {
			all.Go(func() {
				began := time.Now()
				openSession(t, m, fmt.Sprint("h", i))
				took[i] = time.Since(began)
			})
			synctest.Wait() // the clock stands still
		}
		all.Wait()
		descending := slices.IsSortedFunc(took, func(a, b time.Duration) int { return int(b - a) })
		if took[0] != 200*time.Millisecond || took[waiting-1] == 0 || took[waiting] != 0 || !descending {
			t.Errorf("the first waited %v, the last %v and %v", took[0], took[waiting-1], took[waiting])
		}
		due := map[time.Duration]int{}
		for _, d := range took {
			due[d.Truncate(25*time.Millisecond)]++
		}
		delete(due, 0) // these came one after another
		for at, n := range due {
			if n > waiting/5 {
				t.Errorf("%d answers are due within 25 ms after %v", n, at)
			}
		}
		f.be(func() { f.slow = false })
		synctest.Wait()
	})
}
