package httpapi

import (
	"context"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/values"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// A client may wait for a change instead of asking again and again: with the index of its
// last answer, or, on /lookup, by asking the same on a connection of its own. docs/discovery.md
// has both, ADR 14 the reasons.
const (
	longestWait = time.Minute
	// longestWaitWithoutIndex: to stop, go-nsq waits for its lookup to end.
	longestWaitWithoutIndex = time.Second
	// wakeEvery is how long changes are gathered after some that woke clients: an nsqd that
	// starts declares its topics and channels one by one.
	wakeEvery = 25 * time.Millisecond
)

// waiters wakes requests that wait for a change of a topic or, under noTopic, of the nsqds.
type waiters struct {
	node node

	mu      sync.Mutex
	byTopic map[string]map[*waiter]bool
}

const noTopic = "" // of events of an nsqd

type waiter struct {
	topic string
	after uint64 // log index that the client knows
	nsqds bool   // it waits for nsqds alone
	wake  context.CancelFunc
}

func (w *waiter) wants(e registry.Event) bool {
	if e.Kind == registry.NSQDAddressed { // it may be any topic's
		return e.Index > w.after
	}
	return e.Topic == w.topic && e.Index > w.after && (!w.nsqds || e.Kind == registry.ProducerAdded)
}

// run wakes those who wait, until ctx ends.
func (w *waiters) run(ctx context.Context) {
	for seen := uint64(0); w.node.Feed().Wait(ctx, seen) == nil; {
		events, last, ok := w.node.Feed().Since(seen)
		seen = last
		w.wake(events, !ok)
		select {
		case <-ctx.Done():
		case <-time.After(wakeEvery):
		}
	}
}

// wakeIfUnavailable ends all long polls while this peer cannot serve. It applies no changes then, so
// clients must get an error, or a fallback response that may differ at the same index.
func (w *waiters) wakeIfUnavailable(context.Context) {
	if w.node.NoQuorumSince() > 0 {
		w.wake(nil, true)
	}
}

func (w *waiters) wake(events []registry.Event, all bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var addressed uint64 // This is the index of the last address change, which can affect any topic.
	for _, e := range events {
		if e.Kind == registry.NSQDAddressed {
			addressed = e.Index
		}
		for one := range w.byTopic[e.Topic] {
			if one.wants(e) {
				one.wake()
			}
		}
	}
	if !all && addressed == 0 {
		return
	}
	for _, some := range w.byTopic {
		for one := range some {
			if all || addressed > one.after {
				one.wake()
			}
		}
	}
}

// wait returns once there is an event that one wants, or may have been, or when ctx ends.
func (w *waiters) wait(ctx context.Context, one *waiter) {
	ctx, one.wake = context.WithCancel(ctx)
	defer one.wake()
	w.mu.Lock()
	if w.byTopic[one.topic] == nil {
		w.byTopic[one.topic] = map[*waiter]bool{}
	}
	w.byTopic[one.topic][one] = true
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.byTopic[one.topic], one)
		if len(w.byTopic[one.topic]) == 0 {
			delete(w.byTopic, one.topic)
		}
	}()
	// What came before it was in the map woke nobody.
	if events, _, ok := w.node.Feed().Since(one.after); ok && !slices.ContainsFunc(events, one.wants) {
		<-ctx.Done()
	}
}

// waiting is what a request says of how long it wants to wait.
type waiting struct {
	most  time.Duration
	index uint64
	known bool // index was given
}

func waitingOf(query url.Values) (w waiting, err error) {
	if w.most, err = values.Duration(query.Get("wait")); err != nil || w.most < 0 {
		return w, errInvalidWait
	}
	if w.known = query.Has("index"); w.known {
		if w.index, err = strconv.ParseUint(query.Get("index"), 10, 64); err != nil {
			return w, errInvalidIndex
		}
	}
	return w, nil
}

// awaitChange returns when the topic may have changed after the index that the client knows,
// or when its time is over. An index that this cluster has not reached is another cluster's.
func (s *Server) awaitChange(w http.ResponseWriter, r *http.Request, query url.Values, topic string, client waiting) error {
	info, err := s.await(r, query)
	if err == nil && !s.fallbacks.applies(info, query) {
		err = s.cfg.Cluster.View(func(v *store.View) error {
			_, err := networksOf(v).of(r, query)
			return err
		})
	}
	if err != nil || client.index > info.Index {
		return err
	}
	most := min(client.most, longestWait)
	most -= rand.N(most/10 + 1) // so that clients do not come back together
	return s.hold(w, r, kindWait, most, func(ctx context.Context) { s.waiters.wait(ctx, &waiter{topic: topic, after: client.index}) })
}

// hold lets wait take up to most. It ends when the client goes or the server stops, too.
func (s *Server) hold(w http.ResponseWriter, r *http.Request, kind string, most time.Duration, wait func(context.Context)) error {
	select {
	case s.held <- struct{}{}:
		defer func() { <-s.held }()
	default:
		return errTooManyWaits
	}
	open := s.cfg.Counters.waiting.WithLabelValues(kind)
	open.Inc()
	defer open.Dec()
	if sw, ok := w.(*statusWriter); ok {
		sw.held = true
	}
	takeTime(w)
	ctx, cancel := context.WithTimeout(r.Context(), most)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	wait(ctx)
	return nil
}

// Kinds of requests that are held.
const (
	kindWait   = "wait"
	kindEvents = "events"
)

// lookupAndWait is a lookup with wait. An unknown topic has no nsqds yet: after a 404 go-nsq
// asks thrice in a row.
func (s *Server) lookupAndWait(w http.ResponseWriter, r *http.Request, query url.Values, topic string) error {
	client, err := waitingOf(query)
	if err != nil {
		return err
	}
	used := conversationOf(r)
	if client.known {
		if err := s.awaitChange(w, r, query, topic, client); err != nil {
			return err
		}
	} else if used.repeats(r) {
		// New channels are no reason to answer: they matter to no consumer.
		news := &waiter{topic: topic, after: used.seen, nsqds: true}
		most := min(client.most, longestWaitWithoutIndex)
		_ = s.hold(w, r, kindWait, most, func(ctx context.Context) { s.waiters.wait(ctx, news) }) // too many: at once
	}
	used.seen = 0
	err = s.answer(w, r, query, "wait "+topic, func(v discoveryView, network registry.Network) (any, error) {
		found, _ := v.Topic(topic)
		return seenTopic(found, network), nil
	})
	if err == nil {
		used.seen, _ = strconv.ParseUint(w.Header().Get(headerIndex), 10, 64) // mark has written it
	}
	return err
}

// conversation is what a connection was used for. It belongs to the goroutine that serves it.
type conversation struct {
	uri    string // of all requests, unless mixed
	sender string // likewise, once one asked to wait
	mixed  bool   // there may be more than one client behind the connection
	seen   uint64 // index of the last answer; 0 before, and after an error
}

// conversationOf returns that of the request's connection.
func conversationOf(r *http.Request) *conversation {
	if c, ok := r.Context().Value(connKey{}).(*limitedConn); ok {
		return &c.used
	}
	return &conversation{mixed: true}
}

// add notes a request.
func (c *conversation) add(r *http.Request) {
	c.mixed = c.mixed || c.uri != "" && c.uri != r.RequestURI
	c.uri = r.RequestURI
}

// repeats reports whether the client has the answer to this request already: nothing else was
// asked on this connection, and nothing speaks for a proxy, which may serve several clients.
func (c *conversation) repeats(r *http.Request) bool {
	sender := []string{r.Method}
	for name, values := range r.Header {
		switch name {
		case "User-Agent", "Accept", "Accept-Encoding", "Authorization":
			sender = append(sender, name+": "+strings.Join(values, ","))
		default:
			c.mixed = true
		}
	}
	slices.Sort(sender)
	now := strings.Join(sender, "\n")
	c.mixed = c.mixed || !r.ProtoAtLeast(1, 1) || c.sender != "" && c.sender != now
	c.sender = now
	return !c.mixed && c.seen > 0
}
