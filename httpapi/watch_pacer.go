package httpapi

import (
	"time"

	"golang.org/x/time/rate"
)

// A stream's pause grows with the cost of a change, which is one read for each nsqd and one write for each subscriber.
const (
	pausePerItem  = 500 * time.Microsecond
	minWatchPause = 25 * time.Millisecond
	maxWatchPause = time.Second
)

// All streams share a budget of nsqds to read. Beyond it their pauses are longer, because a rolling restart of a large
// fleet changes every list all the time, just when Raft needs the CPU most.
const (
	watchReadRate     = 20_000 // This is in nsqds per second.
	watchReadBurst    = 500_000
	overBudgetStretch = 4
)

// watchPacer decides how long a stream pauses after a change, so that the changes of a burst share a few messages. It
// is safe for concurrent use.
type watchPacer struct{ budget *rate.Limiter }

func newWatchPacer() watchPacer { return watchPacer{rate.NewLimiter(watchReadRate, watchReadBurst)} }

// pause charges one read of a list to the budget, and returns how long its stream must wait before the next.
func (p watchPacer) pause(nsqds, subscribers int) time.Duration {
	pause := min(time.Duration(nsqds+subscribers)*pausePerItem, maxWatchPause)
	if !p.budget.AllowN(time.Now(), nsqds) {
		pause *= overBudgetStretch
	}
	return max(pause, minWatchPause)
}
