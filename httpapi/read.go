package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/httpapi/internal/cache"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/fallback"
	"github.com/lookupd/lookupd/internal/values"
	"github.com/lookupd/lookupd/store"
)

const (
	// quorumTimeout is how long a read or write waits for the cluster.
	quorumTimeout = 900 * time.Millisecond
	// scanTimeout is how long a scan of the whole registry waits for others.
	scanTimeout = 10 * time.Second
)

// reader reads the registry with the consistency that a request asks for, and limits the cost of doing so.
type reader struct {
	*responder
	node               registryReader
	quorumTimeout      sharedTimeout
	staleWithoutQuorum bool
	local              fallback.Source
	tombstoneLifetime  time.Duration
	networks           *networkCache
	cache              cache.Responses[*networks]
	compressor         *cache.Compressor
	scans              chan struct{} // scans is a semaphore for scans of the whole registry.
	sessions           sessions
	acceptedWaiters    chan struct{} // acceptedWaiters is a semaphore for awaitAccepted.
}

// readMode says which data a read gets. reader.await chooses it.
type readMode int

const (
	modeCurrent   readMode = iota // The state has every change that was acknowledged before the request.
	modeStale                     // The state is used as it is, however old.
	modeFallback                  // There is no quorum, and this peer's connections correct the state.
	modeRestarted                 // This is modeFallback on a peer that has not caught up since its start.
)

// isCorrected reports whether results can change while the log index does not, so that they must not be cached.
func (m readMode) isCorrected() bool { return m == modeFallback || m == modeRestarted }

// readInfo describes the state that a read uses.
type readInfo struct {
	cluster.ReadInfo
	mode readMode
}

// parseConsistency reads the ?consistency= parameter, which defaults to linearizable.
func parseConsistency(query url.Values) (cluster.Consistency, error) {
	switch word := query.Get("consistency"); {
	case !query.Has("consistency"), word == "linearizable":
		return cluster.Linearizable, nil
	case word == "stale":
		return cluster.Stale, nil
	}
	return 0, errInvalidConsistency
}

// serveCached responds with the JSON that read returns for the client's network, and caches it under key. It returns
// the log index of the state that it has read, also if read fails.
func (rd *reader) serveCached(
	w http.ResponseWriter, r *request, query url.Values, key string, read discoveryRead,
) (index uint64, err error) {
	info, err := rd.await(r, query)
	if err != nil {
		return 0, err
	}
	if r.route.policy.singleTopic && info.mode == modeCurrent {
		info.Index = max(info.Index, rd.awaitAccepted(r, query, key))
	}
	body, err := rd.render(r, query, key, &info, read)
	if !errors.Is(err, cluster.ErrNotReady) {
		rd.setReadHeaders(w, info.ReadInfo)
	}
	if err == nil {
		setJSONHeaders(w)
		r.Send(w, rd.encodeFor(w, r, body))
	}
	return info.Index, err
}

// beginScan waits for the scans before it, for at most scanTimeout. Only one runs at a time, which leaves CPU time for
// Raft.
func (rd *reader) beginScan() (end func(), err error) {
	timeout := time.NewTimer(scanTimeout)
	defer timeout.Stop()
	select {
	case rd.scans <- struct{}{}:
		return func() { <-rd.scans }, nil
	case <-timeout.C:
		return nil, fmt.Errorf("%w: others wait for large answers", errOverloaded)
	}
}

// scan runs a read that may cover the whole registry.
func (rd *reader) scan(fn func(*store.View) error) error {
	end, err := rd.beginScan()
	if err != nil {
		return err
	}
	defer end()
	return rd.node.View(fn)
}

// await blocks until the local state meets the request's consistency, or decides to fall back to stale data.
func (rd *reader) await(r *request, query url.Values) (readInfo, error) {
	return rd.awaitWithPolicy(r.Context(), r.route.policy, query, r.Barrier)
}

// awaitWithPolicy is await for a read that is not tied to one request. It calls barrier unless the query asks for
// stale data.
func (rd *reader) awaitWithPolicy(
	ctx context.Context, policy policy, query url.Values, barrier func() (cluster.ReadInfo, error),
) (readInfo, error) {
	consistency, err := parseConsistency(query)
	if err != nil {
		return readInfo{}, err
	}
	if consistency == cluster.Stale {
		return rd.awaitStale(ctx, modeStale, "asked")
	}
	info, err := barrier()
	if err == nil {
		return readInfo{info, modeCurrent}, nil
	}
	fallsBack := !query.Has("consistency") && (rd.staleWithoutQuorum || policy.alwaysFallsBack)
	if apiErr, _ := toAPIError(err); fallsBack && (apiErr == errNoQuorum || apiErr == errOverloaded) {
		if rd.local == nil {
			return rd.awaitStale(ctx, modeStale, "no_quorum")
		}
		return rd.awaitStale(ctx, modeFallback, "no_quorum")
	}
	// The state of a peer that has not caught up since its start may be very old. It falls back only where its
	// connections correct that, and only without a leader: with one, it is about to catch up.
	corrected := policy.evidence != nil && rd.local != nil
	if fallsBack && errors.Is(err, cluster.ErrNotReady) && corrected && info.Leader == "" {
		rd.metrics.staleReads.WithLabelValues("no_quorum").Inc()
		info.Stale, info.StaleFor = true, api.UnknownAge
		err = rd.node.View(func(v *store.View) error { info.Index, _ = v.Applied(); return nil })
		return readInfo{info, modeRestarted}, err
	}
	return readInfo{info, modeCurrent}, err
}

// awaitQuorum waits for a read barrier. It ignores a client's disconnect, because its timeout is short anyway.
func (rd *reader) awaitQuorum() (cluster.ReadInfo, error) {
	return rd.node.Await(rd.quorumTimeout.begin(), cluster.Linearizable)
}

func (rd *reader) awaitStale(ctx context.Context, mode readMode, reason string) (readInfo, error) {
	info, err := rd.node.Await(ctx, cluster.Stale)
	if err == nil {
		rd.metrics.staleReads.WithLabelValues(reason).Inc()
	}
	return readInfo{info, mode}, err
}

// cached returns the cached response for the client's network, or nil, and the log index at which it was current.
func (rd *reader) cached(r *request, query url.Values, key string) (*cache.Body, uint64) {
	return rd.cache.Get(key, func(n *networks) (string, error) { return n.of(r, query) })
}

// render returns the body for serveCached, and sets info.Index.
func (rd *reader) render(
	r *request, query url.Values, key string, info *readInfo, read discoveryRead,
) (body *cache.Body, err error) {
	var cachedAt uint64
	cacheable := !info.mode.isCorrected()
	isCurrent := func() bool {
		body, cachedAt = rd.cached(r, query, key)
		info.Index = max(info.Index, cachedAt)
		return body != nil && cachedAt == info.Index
	}
	if cacheable && isCurrent() {
		return body, nil
	}
	policy := r.route.policy
	if !policy.singleTopic {
		end, err := rd.beginScan()
		if err != nil {
			return nil, err
		}
		defer end()
		if r.ClientLeft() {
			return nil, errQueueTimeout
		}
	} else if cacheable {
		fill := rd.cache.FillLock(key)
		fill.Lock()
		defer fill.Unlock()
	}
	if cacheable && isCurrent() { // Another request may have filled the cache while this one waited.
		return body, nil
	}
	var response any
	var network clientNetwork
	var unchanged bool
	err = rd.readState(policy, query.Get("topic"), info, func(v discoveryView, state *store.View) (err error) {
		if network, err = rd.networks.of(state, r, query); err != nil {
			return err
		}
		unchanged = policy.singleTopic && body != nil && !state.LookupChangedAfter(key, cachedAt)
		if !unchanged {
			response, err = read(v, network)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if !unchanged {
		encoded, isEncoded := response.(json.RawMessage)
		if !isEncoded {
			encoded = mustMarshal(response)
		}
		body = &cache.Body{Plain: encoded}
	}
	if cacheable {
		rd.cache.Put(key, network.name, info.Index, network.table, body)
	}
	return body, nil
}

// serveUncached responds with the JSON that read returns. Pass node.View as view, or scan for an expensive read.
func (rd *reader) serveUncached(
	w http.ResponseWriter, r *request, query url.Values, view func(func(*store.View) error) error,
	read func(*store.View) (any, error),
) error {
	info, err := rd.await(r, query)
	if err != nil {
		return err
	}
	var response any
	err = view(func(v *store.View) (err error) {
		info.Index, _ = v.Applied()
		rd.setReadHeaders(w, info.ReadInfo)
		response, err = read(v)
		return err
	})
	if err == nil {
		writeJSON(w, http.StatusOK, response)
	}
	return err
}

// boolParam parses a boolean query parameter. A parameter without a value is true, and an invalid value is an error.
func boolParam(query url.Values, name string) (bool, error) {
	text := query.Get(name)
	if text == "" {
		return query.Has(name), nil
	}
	on, err := values.Switch(text)
	if err != nil {
		return false, fmt.Errorf("%w: %s=%.80q: %w", errInvalidRequest, name, text, err)
	}
	return on, nil
}
