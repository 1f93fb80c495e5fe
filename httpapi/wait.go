package httpapi

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lookupd/lookupd/httpapi/internal/longpoll"
	"github.com/lookupd/lookupd/internal/values"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// A client starts a long poll by passing the index of its last response, or by repeating a lookup on a connection of
// its own. docs/discovery.md describes both ways.

// maxWait is the upper limit for ?wait=.
const maxWait = time.Minute

// longPolls serves the requests that wait for changes, including event streams and watches.
type longPolls struct {
	*reader
	changes  changeSource
	notifier longpoll.Notifier
	slots    chan struct{} // slots is a semaphore that limits the number of waiting requests.
	closing  context.Context
}

// wakeIfUnavailable ends all long polls while this peer cannot serve. It applies no changes then, so
// clients must get an error, or a fallback response that may differ at the same index.
func (lp *longPolls) wakeIfUnavailable(context.Context) {
	if lp.changes.NoQuorumSince() > 0 {
		lp.notifier.WakeAll()
	}
}

// waitParams holds the ?wait= and ?index= parameters of a long poll.
type waitParams struct {
	timeout  time.Duration
	index    uint64
	hasIndex bool
}

func parseWaitParams(query url.Values) (w waitParams, err error) {
	if w.timeout, err = values.Duration(query.Get("wait")); err != nil || w.timeout < 0 {
		return w, errInvalidWait
	}
	if w.hasIndex = query.Has("index"); w.hasIndex {
		if w.index, err = strconv.ParseUint(query.Get("index"), 10, 64); err != nil {
			return w, errInvalidIndex
		}
	}
	return w, nil
}

// awaitChange blocks until the topic may have changed after the client's index, or until the wait expires. It returns
// at once for an index from the future, which must come from another cluster. cacheKey is that of the response.
func (lp *longPolls) awaitChange(
	w http.ResponseWriter, r *http.Request, query url.Values, topic, cacheKey string, client waitParams,
) error {
	info, err := lp.await(r, query)
	if err == nil && !info.mode.isCorrected() {
		err = lp.node.View(func(v *store.View) error {
			_, err := lp.networks.of(v, r, query)
			return err
		})
	}
	if err != nil || client.index > info.Index {
		return err
	}
	timeout := min(client.timeout, maxWait)
	timeout -= rand.N(timeout/10 + 1) // Jitter keeps clients from all returning at the same time.
	filter := longpoll.Filter{Topic: topic, After: client.index}
	if body, _ := lp.cached(r, query, cacheKey); body != nil {
		filter.ResponseSize = len(body.Plain)
	}
	return lp.hold(w, r, kindWait, timeout, func(ctx context.Context) {
		lp.notifier.Wait(ctx, lp.changes.Feed(), filter)
	})
}

// hold runs wait in a long-poll slot. Its context ends at the timeout, on disconnect, or when the server closes.
func (lp *longPolls) hold(
	w http.ResponseWriter, r *http.Request, kind string, timeout time.Duration, wait func(context.Context),
) error {
	if c := connOf(r); c != nil {
		if !c.HasSlot() { // Not even an operator may keep a connection beyond the limit.
			return lp.connections.refusal(c.Shortage())
		}
		c.request.firstBarrier = 0 // A barrier that begins during the wait may miss the change that ends it.
	}
	select {
	case lp.slots <- struct{}{}:
		defer func() { <-lp.slots }()
	default:
		return withLimit(errTooManyWaits,
			"%d long polls, watches and event streams, derived from -max-connections", cap(lp.slots))
	}
	open := lp.metrics.waiting.WithLabelValues(kind)
	open.Inc()
	defer open.Dec()
	if sw, ok := w.(*statusWriter); ok {
		sw.longPoll = true
	}
	allowLongResponse(w)
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	defer context.AfterFunc(lp.closing, cancel)()
	wait(ctx)
	return nil
}

// These are the values of the "kind" label of lookupd_waiting_requests.
const (
	kindWait   = "wait"
	kindEvents = "events"
	kindWatch  = "watch"
)

// lookupAndWait serves /lookup with ?wait=. An unknown topic gets an empty list instead of a 404, after which go-nsq
// would retry immediately.
func (lp *longPolls) lookupAndWait(w http.ResponseWriter, r *http.Request, query url.Values, topic string) error {
	client, err := parseWaitParams(query)
	if err != nil {
		return err
	}
	history := connHistoryOf(r)
	if client.hasIndex {
		if err := lp.awaitChange(w, r, query, topic, topic, client); err != nil {
			return err
		}
	} else if history.repeats(r) {
		// Consumers care only about new nsqds, so other changes do not end the wait. Their poll interval
		// already limits what they cost, so they are not paced.
		filter := longpoll.Filter{Topic: topic, After: history.lastIndex, OnlyNewProducers: true}
		timeout := min(client.timeout, lp.limits.MaxWaitWithoutIndex)
		// If no slot is free, respond without waiting.
		_ = lp.hold(w, r, kindWait, timeout, func(ctx context.Context) {
			lp.notifier.Wait(ctx, lp.changes.Feed(), filter)
		})
	}
	history.lastIndex = 0
	index, err := lp.serveTopic(w, r, query, topic)
	if errors.Is(err, errTopicNotFound) {
		outcomeOf(w).unknown, err = true, nil
		writeJSON(w, http.StatusOK, registry.Topic{Channels: []string{}, Producers: []registry.ProducerInfo{}})
	}
	if err == nil {
		history.lastIndex = index
	}
	return err
}

// connHistory records the earlier requests on a connection. Only the goroutine that serves it may access it.
type connHistory struct {
	uri         string
	fingerprint string // fingerprint holds the method and headers of the last long poll.
	shared      bool   // shared is true if several clients may be using the connection.
	lastIndex   uint64 // lastIndex is the log index of the last response, or 0 if that failed.
}

// connHistoryOf returns the history of the request's connection.
func connHistoryOf(r *http.Request) *connHistory {
	if c, ok := r.Context().Value(connKey{}).(*limitedConn); ok {
		return &c.history
	}
	return &connHistory{shared: true}
}

// add records a request. A connection that is used for different URIs counts as shared.
func (c *connHistory) add(r *http.Request) {
	c.shared = c.shared || c.uri != "" && c.uri != r.RequestURI
	c.uri = r.RequestURI
}

// repeats reports whether the client has already received a response to this same request. It returns false if any
// header suggests a proxy, which could be forwarding the request for a different client.
func (c *connHistory) repeats(r *http.Request) bool {
	fingerprint := []string{r.Method}
	for name, values := range r.Header {
		switch name {
		case "User-Agent", "Accept", "Accept-Encoding", "Authorization":
			fingerprint = append(fingerprint, name+": "+strings.Join(values, ","))
		default:
			c.shared = true
		}
	}
	slices.Sort(fingerprint)
	now := strings.Join(fingerprint, "\n")
	c.shared = c.shared || !r.ProtoAtLeast(1, 1) || c.fingerprint != "" && c.fingerprint != now
	c.fingerprint = now
	return !c.shared && c.lastIndex > 0
}
