package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// search is the result of trying the endpoints until one was current.
type search struct {
	// source is the best one. For sourcePolled, its list has the nsqds of all servers that have responded.
	source
	attempts []source
}

// findSource tries the endpoints, of which there must be at least one. The subscription of the result ends with ctx.
func findSource(ctx context.Context, endpoints []endpoint, open opener, topic string) search {
	attempts := hedge(ctx, endpoints, hedgeDelay, func(ctx context.Context, e endpoint) (source, bool) {
		s := open(ctx, e, topic)
		return s, s.kind == sourceCurrent
	})
	best := slices.MaxFunc(attempts, func(a, b source) int { return int(a.kind - b.kind) })
	var union []NSQD
	for _, s := range attempts {
		if s.subscription != nil && s.subscription != best.subscription {
			s.subscription.close()
		}
		if s.kind == sourcePolled {
			union = append(union, s.list.NSQDs...)
		}
	}
	if best.kind == sourcePolled {
		best.list.NSQDs = sortByAddress(union)
	}
	return search{best, attempts}
}

// reasons says for each endpoint why it cannot be watched. Its text does not depend on the order of the attempts.
func (s search) reasons() error {
	var errs []error
	for _, attempt := range s.attempts {
		if err := cmp.Or(attempt.err, attempt.watchErr); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", attempt.endpoint.name, err))
		}
	}
	slices.SortFunc(errs, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	return errors.Join(errs...)
}

func (s search) foundOnlyNSQLookupds() bool {
	return !slices.ContainsFunc(s.attempts, func(a source) bool { return !a.isNSQLookupd })
}

// staleEndpoints returns the endpoints that have responded with an error, changed to request stale data. It omits those
// for which the program has chosen a consistency.
func (s search) staleEndpoints() (endpoints []endpoint) {
	for _, attempt := range s.attempts {
		hasResponded := errors.As(attempt.err, new(*statusError))
		if hasResponded && attempt.endpoint.consistency() == "" {
			endpoints = append(endpoints, attempt.endpoint.withStaleData())
		}
	}
	return endpoints
}
