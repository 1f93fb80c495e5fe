package discovery

import (
	"context"
	"time"
)

const (
	// openTimeout is how long a server has for the first response to any of the requests below. Even the last of them
	// then outlasts the 5 s for which an overloaded peer queues it, and a message that has waited for a hung server
	// still has a part of PublishTimeout left.
	openTimeout = 7 * time.Second
	// fallbackDelay is how long a request may take before the next simpler one is sent beside it. A proxy that buffers
	// the first cannot be told from a peer that queues both.
	fallbackDelay = time.Second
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
	sourceFailed   sourceKind = iota
	sourcePolled              // The list is from nsqlookupd or from /nodes, which report neither changes nor drains.
	sourceFallback            // The peer has no quorum, so another one may know more.
	sourceCurrent
)

// source is what an attempt to reach one endpoint has found.
type source struct {
	kind         sourceKind
	endpoint     endpoint
	list         List
	subscription subscription // subscription is nil for sourceFailed and sourcePolled.
	isNSQLookupd bool         // isNSQLookupd is true if the list has come without any sign of lookupd.
	err          error        // err is set for sourceFailed.
	watchErr     error        // watchErr says why the watch has failed, if it has.
}

// kindOf ranks a peer by its latest list.
func kindOf(e endpoint, list List) sourceKind {
	if list.Stale && !e.asksForStaleData() {
		return sourceFallback
	}
	return sourceCurrent
}

// opener makes an attempt to reach an endpoint. The subscription of the result ends with ctx.
type opener func(ctx context.Context, e endpoint, topic string) source

// openWatch starts a watch, or falls back to the requests of openLookup.
func openWatch(ctx context.Context, e endpoint, topic string) source {
	var watchErr error
	watch := func(ctx context.Context, timeout time.Duration) (source, bool) {
		s, err := openStream(ctx, e, topic, timeout)
		if err != nil {
			watchErr = err
			// A peer that has no room for a watch may still serve a lookup, so OVERLOADED is not final here.
			return source{endpoint: e, err: err}, isDialError(err) || errorCodeOf(err) == codeNoQuorum
		}
		return source{kind: kindOf(e, s.list), endpoint: e, list: s.list, subscription: s}, true
	}
	found := tryInTurn(ctx, append([]listRequest{watch}, lookupRequests(e, topic)...))
	found.watchErr = watchErr
	return found
}

// openLookup requests the list once. Its subscription continues with long polls.
func openLookup(ctx context.Context, e endpoint, topic string) source {
	return tryInTurn(ctx, lookupRequests(e, topic))
}

// listRequest is one way to get a list from a server. Its result is final if a simpler request cannot do better.
type listRequest func(ctx context.Context, timeout time.Duration) (_ source, isFinal bool)

// tryInTurn sends requests from the best to the simplest. It returns the first final result, or else that of the
// simplest request.
func tryInTurn(ctx context.Context, requests []listRequest) source {
	deadline := time.Now().Add(openTimeout)
	results := hedge(ctx, requests, fallbackDelay, func(ctx context.Context, request listRequest) (source, bool) {
		return request(ctx, time.Until(deadline))
	})
	return results[len(results)-1]
}

// lookupRequests returns the plain requests for a list, the better one first.
func lookupRequests(e endpoint, topic string) []listRequest {
	if topic != "" {
		return []listRequest{lookupRequest(e, routeLookup, topic)}
	}
	return []listRequest{lookupRequest(e, routeNSQDs, topic), lookupRequest(e, routeNodes, topic)}
}

func lookupRequest(e endpoint, route, topic string) listRequest {
	return func(ctx context.Context, timeout time.Duration) (source, bool) {
		response, err := lookup(ctx, e, route, topic, "", timeout)
		if err != nil {
			// A proxy can send any status for one route. Only lookupd's own codes apply to the simpler ones too.
			code := errorCodeOf(err)
			return source{endpoint: e, err: err}, isDialError(err) || code == codeNoQuorum || code == codeOverloaded
		}
		isLookupd := response.index != "" || route == routeNSQDs
		if !isLookupd || route == routeNodes {
			return source{kind: sourcePolled, endpoint: e, list: response.list, isNSQLookupd: !isLookupd}, false
		}
		polls := &longPoll{
			ctx: ctx, endpoint: e, route: route, topic: topic, index: response.index,
			expiry: time.Now().Add(longPollLifetime),
		}
		return source{kind: kindOf(e, response.list), endpoint: e, list: response.list, subscription: polls}, true
	}
}
