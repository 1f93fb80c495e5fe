package cluster

import (
	"sync"
	"time"
)

// maxLinger limits how long a write waits for others to share its commit.
const maxLinger = 10 * time.Millisecond

// forecast says how many writers are about to write. Writers that were concurrent during one commit are likely to
// return right after it, and waiting for them is cheaper than committing twice. A lone writer never waits.
type forecast struct {
	writers  int
	deadline time.Time
}

// newForecast is called at the end of a commit that began at start, with the number of writers at that moment.
func newForecast(writers int, start time.Time) forecast {
	return forecast{writers: writers, deadline: time.Now().Add(min(time.Since(start), maxLinger))}
}

// linger returns how much longer the writers that have arrived should wait for the others.
func (f forecast) linger(arrived int) time.Duration {
	if arrived >= f.writers {
		return 0
	}
	return max(0, time.Until(f.deadline))
}

// groupCommit lets the batches of busy peers reach the leader's Raft together, so that they share its disk writes and
// round trips. It only delays them: their order and content do not change. The zero value is ready for concurrent use.
type groupCommit struct {
	mu       sync.Mutex
	active   int // active counts the batches between join and done.
	waiting  int
	release  chan struct{} // release is closed to end the wait of the waiting batches.
	forecast forecast
}

// join blocks for at most maxLinger. The caller then appends its batch, and calls done once that has an outcome.
func (g *groupCommit) join() (done func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.waiting == 0 {
		g.release = make(chan struct{})
	}
	g.active, g.waiting = g.active+1, g.waiting+1
	release := g.release
	if linger := g.forecast.linger(g.waiting); linger > 0 {
		g.mu.Unlock()
		select {
		case <-release:
		case <-time.After(linger):
		}
		g.mu.Lock()
	}
	if g.release == release {
		close(release)
		g.waiting, g.release, g.forecast = 0, nil, forecast{}
	}
	start := time.Now()
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.forecast.linger(g.active) == 0 { // Otherwise an earlier batch of the group has counted more writers.
			g.forecast = newForecast(g.active, start)
		}
		g.active--
	}
}
