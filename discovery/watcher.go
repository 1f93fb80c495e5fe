package discovery

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

const (
	// The delay before a reconnect doubles with each failure, from minBackoff to maxBackoff.
	minBackoff = 100 * time.Millisecond
	maxBackoff = 5 * time.Second
	// stableDuration is how long a subscription must last to reset the backoff. A peer without a quorum is followed
	// for this long before the others are tried again.
	stableDuration = 2 * time.Second
	// pollInterval is how often nsqlookupds are polled. They scan all registrations for each lookup.
	pollInterval = 30 * time.Second
)

// Watcher follows the nsqds of a topic, or the nsqds that publishers can use. It is safe for concurrent use.
type Watcher struct {
	topic     string
	addresses []*address
	filter    nsq.DiscoveryFilter
	logger    *slog.Logger
	// prefersStaleToNone is set for a Producer, which cannot do anything without a list.
	prefersStaleToNone bool
}

// NewWatcher returns a Watcher for the nsqds of a topic, which need not exist yet. With an empty topic, it follows all
// nsqds that publishers can use. It sends no request until Run is called.
func NewWatcher(topic string, options Options, lookupds ...string) (*Watcher, error) {
	if topic != "" && !nsq.IsValidTopicName(topic) {
		return nil, fmt.Errorf("discovery: %q is not a valid topic name", topic)
	}
	addresses, err := parseAddresses(lookupds, options)
	if err != nil {
		return nil, err
	}
	return &Watcher{topic: topic, addresses: addresses, filter: options.Filter, logger: options.Logger}, nil
}

// Run calls onChange with the first list, and again whenever the list has changed. It returns the error of ctx once
// that is done, and not before: after a failure it reconnects, and Options.Logger receives the reason. While no
// lookupd responds, there is no call.
//
// Run calls onChange from the calling goroutine, and the callee may keep the list. If the list changes several times
// during a call, the next call gets only the latest. An nsqd that leaves the list may still be running and hold
// messages, so a consumer should stay connected to it.
func (w *Watcher) Run(ctx context.Context, onChange func(List)) error {
	latest := make(chan List, 1)
	go func() {
		defer close(latest)
		w.run(ctx, func(list List) {
			select {
			case <-latest: // This list is outdated.
			default:
			}
			latest <- list
		}, func(search) {})
	}()
	for list := range latest {
		if ctx.Err() == nil {
			onChange(list)
		}
	}
	return ctx.Err()
}

// run follows the list until ctx is done. It calls onChange with each new list, and onSearch with the result of each
// search for a source. Neither may block for long.
func (w *Watcher) run(ctx context.Context, onChange func(List), onSearch func(search)) {
	r := &watchRun{Watcher: w, onChange: onChange, onSearch: onSearch, drains: knownDrains{}, backoff: minBackoff}
	for ctx.Err() == nil {
		sleep(ctx, jitter(r.connect(ctx)))
		// A request that times out leaves an HTTP/2 connection open, and the next search must not reuse a dead one.
		w.closeIdleConnections()
	}
}

// lookup requests the current list once, apart from any watch.
func (w *Watcher) lookup(ctx context.Context) (List, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	found := findSource(ctx, endpointsOf(ctx, w.addresses), openLookup, w.topic)
	if found.kind == sourceFailed {
		return List{}, found.reasons()
	}
	return found.list.filtered(w.filter), nil
}

func (w *Watcher) closeIdleConnections() {
	for _, a := range w.addresses {
		a.closeIdleConnections()
	}
}

// watchRun holds the state of one call of Watcher.Run.
type watchRun struct {
	*Watcher
	onChange func(List)
	onSearch func(search)

	reported  *List  // reported is the list of the last call of onChange, or nil before the first.
	knowsNSQD bool   // knowsNSQD is true once a list with an nsqd has been reported.
	logged    string // logged identifies the last message, and is empty while a watch is open.
	drains    knownDrains
	backoff   time.Duration
}

// connect finds the best source and follows it for as long as possible. It returns the delay before the next call.
func (r *watchRun) connect(ctx context.Context) time.Duration {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	found := findSource(ctx, endpointsOf(ctx, r.addresses), openWatch, r.topic)
	if found.subscription != nil {
		defer found.subscription.close()
	}
	if ctx.Err() != nil {
		return 0
	}
	r.onSearch(found)
	r.log(ctx, found)

	switch found.kind {
	case sourceFallback, sourceCurrent:
		started := time.Now()
		r.follow(found.source)
		if time.Since(started) >= stableDuration {
			r.backoff = minBackoff
		}
		return r.nextBackoff(maxBackoff)
	case sourcePolled:
		r.report(found.kind, found.list)
	}
	if r.prefersStaleToNone && !r.knowsNSQD {
		r.reportStaleList(ctx, found.staleEndpoints())
	}

	publisherIsWaiting := r.topic == "" && len(found.list.NSQDs) == 0
	switch {
	case found.kind == sourceFailed, publisherIsWaiting:
		return r.nextBackoff(maxBackoff)
	case found.foundOnlyNSQLookupds():
		return pollInterval
	default: // A lookupd may be restarting, or its proxy may refuse the better requests only briefly.
		return r.nextBackoff(pollInterval)
	}
}

// reportStaleList reports a list from one of the endpoints, but does not follow it.
func (r *watchRun) reportStaleList(ctx context.Context, endpoints []endpoint) {
	if len(endpoints) == 0 {
		return
	}
	if found := findSource(ctx, endpoints, openLookup, r.topic); found.kind != sourceFailed {
		r.report(found.kind, found.list)
	}
}

// follow reports the lists of a peer until the subscription ends, or until another peer may be better.
func (r *watchRun) follow(s source) {
	r.report(s.kind, s.list)
	// A fallback list is reported only if the search has just shown that no peer has a quorum.
	var acceptFallbackUntil time.Time
	if s.kind == sourceFallback {
		acceptFallbackUntil = time.Now().Add(stableDuration)
	}
	for {
		list, err := s.subscription.next()
		if err != nil {
			return
		}
		if kindOf(s.endpoint, list) == sourceFallback && time.Now().After(acceptFallbackUntil) {
			return
		}
		r.report(s.kind, list)
	}
}

// report calls onChange unless it has the list already. The filter runs each time, because its choice may change too.
func (r *watchRun) report(from sourceKind, list List) {
	if from == sourcePolled {
		r.drains.mark(list)
	} else {
		r.drains.update(list, time.Now())
	}
	list = list.filtered(r.filter)
	r.knowsNSQD = r.knowsNSQD || len(list.NSQDs) > 0
	if r.reported == nil || !r.reported.equal(list) {
		r.reported = &list
		r.onChange(List{NSQDs: slices.Clone(list.NSQDs), Stale: list.Stale})
	}
}

// log reports why no watch is open, and when one is open again. It does not repeat itself.
func (r *watchRun) log(ctx context.Context, found search) {
	level, message, reason := slog.LevelWarn, "", found.watchErr
	switch {
	case r.logger == nil:
		return
	case found.kind == sourceFailed:
		message, reason = "cannot get the list of nsqds from any lookupd", found.reasons()
	case found.kind == sourcePolled:
		message, reason = "no lookupd can be watched, so the list is polled", found.reasons()
	case found.watchErr != nil:
		level, message = slog.LevelInfo, "lookupd cannot be watched, so it is long-polled"
	default:
		if r.logged != "" {
			r.logger.InfoContext(ctx, "watching lookupd again", "topic", r.topic, "peer", found.endpoint.name)
		}
		r.logged = ""
		return
	}
	if text := message + reason.Error(); text != r.logged {
		r.logged = text
		r.logger.Log(ctx, level, message, "topic", r.topic, "err", reason)
	}
}

func (r *watchRun) nextBackoff(limit time.Duration) time.Duration {
	delay := min(r.backoff, limit)
	r.backoff = 2 * delay
	return delay
}

// jitter returns a random duration of 50 % to 150 % of d, so that clients that fail together do not return together.
func jitter(d time.Duration) time.Duration { return d/2 + rand.N(d+1) }

// sleep returns after d, or when ctx is done.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
