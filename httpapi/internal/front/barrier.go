package front

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/cluster"
)

// barrierLog lets a request that has waited in the queue use the read barrier of another one. That is linearizable if
// the barrier began after the request arrived. The longer the queue, the fewer barriers are needed, and the more
// requests can share a cached response. The zero value is ready for concurrent use.
type barrierLog struct {
	begun atomic.Uint64 // begun counts the barriers, which are numbered from 1.

	mu     sync.Mutex
	number uint64 // number is the highest one of a barrier that has succeeded.
	info   cluster.ReadInfo
}

// next returns a number that only barriers reach that begin after the call.
func (l *barrierLog) next() uint64 { return l.begun.Load() + 1 }

// since returns the result of a barrier with at least the given number, if one has succeeded.
func (l *barrierLog) since(number uint64) (cluster.ReadInfo, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.info, l.number >= number
}

// run runs a barrier and records its result.
func (l *barrierLog) run(barrier func() (cluster.ReadInfo, error)) (cluster.ReadInfo, error) {
	number := l.begun.Add(1)
	info, err := barrier()
	if err != nil {
		return info, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if number > l.number {
		l.number, l.info = number, info
	}
	return info, nil
}

// prefetchBarriers runs barriers while the queue is congested, so that the round trip to the leader overlaps with the
// time in the queue instead of following it. It returns when ctx is done.
func (s *Server) prefetchBarriers(ctx context.Context) {
	const barriersPerDelay = 2
	for {
		select {
		case <-ctx.Done():
			return
		case delay := <-s.queue.Congested():
			next := time.After(delay / barriersPerDelay)
			_, _ = s.barriers.run(s.cfg.Barrier) // After a failure, each request runs a barrier of its own.
			select {
			case <-ctx.Done():
			case <-next:
			}
		}
	}
}
