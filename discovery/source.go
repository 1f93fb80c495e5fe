package discovery

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// subscription delivers the lists that follow the first one from a peer.
type subscription interface {
	// next returns the list after the peer's next message, which need not have changed it. It blocks for a few seconds
	// at most. After an error, the subscription is over.
	next() (List, error)
	close()
}

// sourceKind ranks the servers that have responded. A higher one is better.
type sourceKind int

const (
	sourceFailed     sourceKind = iota
	sourceNSQLookupd            // The server cannot report changes, and may know only some of the nsqds.
	sourceFallback              // The peer has no quorum, so another one may know more.
	sourceCurrent
)

// source is what an attempt to reach one endpoint has found.
type source struct {
	kind         sourceKind
	endpoint     endpoint
	list         List
	subscription subscription // subscription is nil unless the server is a lookupd.
	err          error        // err is set for sourceFailed.
	watchErr     error        // watchErr says why the watch has failed, if a lookup has taken its place.
}

// kindOf ranks a peer by its latest list.
func kindOf(e endpoint, list List) sourceKind {
	if list.Stale && !e.asksForStaleData() {
		return sourceFallback
	}
	return sourceCurrent
}

// opener makes an attempt to reach an endpoint.
type opener func(ctx context.Context, e endpoint, topic string, timeout time.Duration) source

// openWatch starts a watch, or falls back to openLookup if that may work where the watch does not.
func openWatch(ctx context.Context, e endpoint, topic string, timeout time.Duration) source {
	s, err := openStream(ctx, e, topic, timeout)
	mayBeBuffered := errors.Is(err, errTimeout)
	switch {
	case err == nil:
		return source{kind: kindOf(e, s.list), endpoint: e, list: s.list, subscription: s}
	case mayBeBuffered, mayLackRoute(err), errors.Is(err, errNoStream):
		fallback := openLookup(ctx, e, topic, timeout)
		fallback.watchErr = err
		return fallback
	}
	return source{endpoint: e, err: err}
}

// openLookup requests the list once. Its subscription continues with long polls.
func openLookup(ctx context.Context, e endpoint, topic string, timeout time.Duration) source {
	response, err := lookup(ctx, e, topic, "", timeout)
	switch {
	case err != nil:
		return source{endpoint: e, err: err}
	case response.index == "":
		return source{kind: sourceNSQLookupd, endpoint: e, list: response.list}
	}
	return source{
		kind: kindOf(e, response.list), endpoint: e, list: response.list,
		subscription: &longPoll{
			ctx: ctx, endpoint: e, topic: topic, index: response.index, timeout: timeout,
			expiry: time.Now().Add(longPollLifetime),
		},
	}
}

// search is the result of trying the endpoints until one was current.
type search struct {
	// source is the best one. If that is an nsqlookupd, its list has the nsqds of all that have responded.
	source
	attempts []source
}

// findSource tries the endpoints of the addresses. The subscription of the result ends with ctx.
func findSource(ctx context.Context, addresses []*address, open opener, topic string, timeout time.Duration) search {
	attempts := hedge(ctx, endpointsOf(ctx, addresses), func(ctx context.Context, e endpoint) (source, bool) {
		s := open(ctx, e, topic, timeout)
		return s, s.kind == sourceCurrent
	})
	best := slices.MaxFunc(attempts, func(a, b source) int { return int(a.kind - b.kind) })
	var union []NSQD
	for _, s := range attempts {
		if s.subscription != nil && s.subscription != best.subscription {
			s.subscription.close()
		}
		if s.kind == sourceNSQLookupd {
			union = append(union, s.list.NSQDs...)
		}
	}
	if best.kind == sourceNSQLookupd {
		best.list.NSQDs = sortByAddress(union)
	}
	return search{best, attempts}
}

var errNSQLookupd = errors.New("it is an nsqlookupd")

// reasons says for each endpoint why it cannot be watched. Its text does not depend on the order of the attempts.
func (s search) reasons() error {
	var errs []error
	for _, attempt := range s.attempts {
		err := attempt.err
		if attempt.kind == sourceNSQLookupd {
			err = errNSQLookupd
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", attempt.endpoint.name, err))
		}
	}
	slices.SortFunc(errs, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	return errors.Join(errs...)
}

func (s search) allTimedOut() bool {
	return !slices.ContainsFunc(s.attempts, func(a source) bool { return !errors.Is(a.err, errTimeout) })
}

func (s search) anyFailed() bool {
	return slices.ContainsFunc(s.attempts, func(a source) bool { return a.kind == sourceFailed })
}

// clientWasAccepted reports whether a server has accepted the package's HTTP client, and none has refused it.
func (s search) clientWasAccepted() (accepted bool) {
	for _, attempt := range s.attempts {
		switch status := statusOf(attempt.err); {
		case status == http.StatusUnauthorized, status == http.StatusForbidden:
			return false
		case attempt.err == nil, status == http.StatusServiceUnavailable:
			accepted = true
		}
	}
	return accepted
}
