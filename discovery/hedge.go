package discovery

import (
	"context"
	"maps"
	"slices"
	"time"
)

// hedgeDelay is how long a request may take before it is also sent to the next endpoint.
const hedgeDelay = 200 * time.Millisecond

// hedge calls try for one choice after another, until it returns a final result. It starts the next call when one has
// returned, or after the delay. A hung call thus delays nobody for long, and a slow one can still succeed.
//
// It returns the results in the order of the choices, except that a final result comes last. It cancels the calls that
// are still running with errTimeout, and waits for them. The contexts of the others end with ctx.
func hedge[C, R any](
	ctx context.Context, choices []C, delay time.Duration, try func(context.Context, C) (R, bool),
) []R {
	type attempt struct {
		index  int
		result R
		final  bool
	}
	finished := make(chan attempt)
	running, next := map[int]context.CancelCauseFunc{}, 0
	startNext := func() {
		if next == len(choices) {
			return
		}
		attemptCtx, cancel := context.WithCancelCause(ctx)
		running[next] = cancel
		go func(index int) {
			result, final := try(attemptCtx, choices[index])
			finished <- attempt{index, result, final}
		}(next)
		next++
	}
	defer func() {
		for _, cancel := range running {
			cancel(errTimeout)
		}
		for range running {
			<-finished
		}
	}()

	results := map[int]R{}
	for startNext(); len(running) > 0; startNext() {
		select {
		case <-time.After(delay):
		case a := <-finished:
			delete(running, a.index)
			if a.final {
				return append(valuesByKey(results), a.result)
			}
			results[a.index] = a.result
		}
	}
	return valuesByKey(results)
}

func valuesByKey[V any](m map[int]V) (values []V) {
	for _, key := range slices.Sorted(maps.Keys(m)) {
		values = append(values, m[key])
	}
	return values
}
