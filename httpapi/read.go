package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/values"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// consistencyOf returns what a request wants of a read.
func consistencyOf(query url.Values) (cluster.Consistency, error) {
	switch word := query.Get("consistency"); {
	case !query.Has("consistency"), word == "linearizable":
		return cluster.Linearizable, nil
	case word == "stale":
		return cluster.Stale, nil
	}
	return 0, errInvalidConsistency
}

// answer sends the JSON of what read returns for the client's network, and keeps it. The key is a
// topic's name or a path.
func (s *Server) answer(w http.ResponseWriter, r *http.Request, query url.Values, key string, read discoveryRead) error {
	info, err := s.await(r, query)
	if err != nil {
		return err
	}
	if s.fallbacks.applies(info, query) {
		return s.serveFallback(w, r, query, info, read)
	}
	question := question{key, func(n *networks) (string, error) { return n.of(r, query) }}
	body, index := s.answers.get(question, info.Index)
	if body == nil {
		body, index, err = s.render(question, info.Index, read)
	}
	info.Index = max(info.Index, index)
	s.mark(w, info)
	if err != nil {
		return err
	}
	return s.send(w, body)
}

// serveFallback sends the response of a discovery route without a quorum.
func (s *Server) serveFallback(
	w http.ResponseWriter, r *http.Request, query url.Values, info cluster.ReadInfo, read discoveryRead,
) error {
	body, err := func() ([]byte, error) {
		if r.URL.Path != api.PathLookup { // The other routes scan the whole registry.
			release, err := s.turn(s.walks)
			if err != nil {
				return nil, err
			}
			defer release()
		}
		return s.fallbacks.render(r, query, &info, read)
	}()
	if !errors.Is(err, cluster.ErrNotReady) {
		s.mark(w, info)
	}
	if err != nil {
		return err
	}
	return s.send(w, body)
}

// send writes an answer. Large ones are under way in a limited number: while the state
// changes, each may be another one.
func (s *Server) send(w http.ResponseWriter, body []byte) error {
	const large = 1 << 20
	if len(body) > large {
		done, err := s.turn(s.sends)
		if err != nil {
			return err
		}
		defer done()
	}
	writeBytes(w, http.StatusOK, body)
	return nil
}

// turn waits for a place, which the caller gives back with done.
func (s *Server) turn(places chan struct{}) (done func(), err error) {
	late := time.NewTimer(s.cfg.limits.TurnWithin)
	defer late.Stop()
	select {
	case places <- struct{}{}:
		return func() { <-places }, nil
	case <-late.C:
		return nil, fmt.Errorf("%w: others wait for large answers", errOverloaded)
	}
}

// walk is for reads of what may be the whole registry. There is one at a time, which leaves
// processors to what the cluster cannot wait for.
func (s *Server) walk(fn func(*store.View) error) error {
	done, err := s.turn(s.walks)
	if err != nil {
		return err
	}
	defer done()
	return s.cfg.Cluster.View(fn)
}

// await returns when the state may be read as the request wants it.
func (s *Server) await(r *http.Request, query url.Values) (cluster.ReadInfo, error) {
	consistency, err := consistencyOf(query)
	if err != nil {
		return cluster.ReadInfo{}, err
	}
	if consistency == cluster.Stale {
		return s.awaitStale(r.Context(), "asked")
	}
	info, err := s.awaitQuorum()
	// nsqd asks for channels before a topic's first message, cannot ask for stale, and
	// goes on without channels after an error: their messages would be lost.
	fallsBack := !query.Has("consistency") && (s.cfg.OnNoQuorumStale || r.URL.Path == channelsPath)
	if answer, _ := answerTo(err); fallsBack && err != nil && answer == errNoQuorum {
		return s.awaitStale(r.Context(), "no_quorum")
	}
	if fallsBack && errors.Is(err, cluster.ErrNotReady) && s.fallbacks.appliesBeforeReady(r, info.Leader) {
		s.cfg.Counters.staleReads.WithLabelValues("no_quorum").Inc()
		info.Stale, info.StaleFor = true, unknownAge
		err = s.cfg.Cluster.View(func(v *store.View) error { info.Index, _ = v.Applied(); return nil })
	}
	return info, err
}

// awaitQuorum does not notice when the client goes away: nothing waits for long.
func (s *Server) awaitQuorum() (cluster.ReadInfo, error) {
	ctx, cancel := context.WithTimeout(context.Background(), s.cfg.limits.AnswerWithin)
	defer cancel()
	select {
	case s.reads <- struct{}{}:
		defer func() { <-s.reads }()
	case <-ctx.Done():
		if s.cfg.Cluster.Leader() == "" {
			return cluster.ReadInfo{}, cluster.ErrNoQuorum // why the others take so long
		}
		return cluster.ReadInfo{}, cluster.ErrOverloaded
	}
	return s.cfg.Cluster.Await(ctx, cluster.Linearizable)
}

func (s *Server) awaitStale(ctx context.Context, reason string) (cluster.ReadInfo, error) {
	info, err := s.cfg.Cluster.Await(ctx, cluster.Stale)
	if err == nil {
		s.cfg.Counters.staleReads.WithLabelValues(reason).Inc()
	}
	return info, err
}

// render reads the state and keeps the answer.
func (s *Server) render(q question, atLeast uint64, read discoveryRead) (body []byte, index uint64, err error) {
	if q.about[0] == '/' { // a list of the whole registry
		done, err := s.turn(s.walks)
		if err != nil {
			return nil, 0, err
		}
		defer done()
		if body, index := s.answers.get(q, atLeast); body != nil { // rendered meanwhile
			return body, index, nil
		}
	}
	var shown any
	var all *networks
	var network string
	err = s.cfg.Cluster.View(func(v *store.View) (err error) {
		index, _ = v.Applied()
		all = networksOf(v)
		if network, err = q.network(all); err == nil {
			shown, err = read(v, v.Network(network))
		}
		return err
	})
	if err != nil {
		return nil, index, err
	}
	if body, err = json.Marshal(shown); err == nil {
		s.answers.add(subject{q.about, network}, index, all, body)
	}
	return body, index, err
}

// question is what a client asks. The answer depends on the client's network, and that on the state.
type question struct {
	about   string // a topic's name or a path
	network func(*networks) (string, error)
}

// subject is what an answer is about.
type subject struct{ about, network string }

// keptBytes is how much the kept answers may take.
const keptBytes = 32 << 20

// answers keeps the rendered answers of one state, by topic or path. They are sent again
// until the peer applies the next log entry: a lookup then takes a third of the time.
type answers struct {
	mu       sync.Mutex
	index    uint64 // of the state
	networks *networks
	bodies   map[subject][]byte
	room     int // bytes left
}

// get returns an answer of a state that has at least the index, nil if there is none.
func (k *answers) get(q question, atLeast uint64) (body []byte, index uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.index < atLeast || k.bodies == nil {
		return nil, 0
	}
	network, err := q.network(k.networks)
	if err != nil {
		return nil, 0
	}
	return k.bodies[subject{q.about, network}], k.index
}

func (k *answers) add(of subject, index uint64, all *networks, body []byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if index > k.index || k.bodies == nil {
		k.index, k.networks, k.bodies, k.room = index, all, map[subject][]byte{}, keptBytes
	}
	const besides = 200 // the map's entry
	if size := len(of.about) + len(of.network) + len(body) + besides; index == k.index && size <= k.room {
		k.bodies[of] = body
		k.room -= size
	}
}

// show is answer for what is not kept. view is Cluster.View, or walk for what may be the
// whole registry.
func (s *Server) show(w http.ResponseWriter, r *http.Request, query url.Values, view func(func(*store.View) error) error, read func(*store.View) (any, error)) error {
	info, err := s.await(r, query)
	if err != nil {
		return err
	}
	var shown any
	err = view(func(v *store.View) (err error) {
		info.Index, _ = v.Applied()
		s.mark(w, info)
		shown, err = read(v)
		return err
	})
	if err == nil {
		writeJSON(w, http.StatusOK, shown)
	}
	return err
}

// asked reports whether a parameter asks for something: it is there, without a
// value or with a true one. What is neither true nor false is refused: it must
// not be guessed whether a change was meant.
func asked(query url.Values, name string) (bool, error) {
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

func (s *Server) info(w http.ResponseWriter, _ *http.Request, _ url.Values) error {
	writeJSON(w, http.StatusOK, map[string]string{"version": s.cfg.Version})
	return nil
}

func (s *Server) lookup(w http.ResponseWriter, r *http.Request, query url.Values) error {
	topic := query.Get("topic")
	switch {
	case !query.Has("topic"):
		return errMissingTopic
	case !registry.ValidName(topic): // such a topic is never there
		return s.show(w, r, query, s.cfg.Cluster.View, func(*store.View) (any, error) { return nil, errTopicNotFound })
	case query.Has("wait"):
		return s.lookupAndWait(w, r, query, topic)
	}
	return s.answer(w, r, query, topic, func(v discoveryView, network registry.Network) (any, error) {
		found, ok := v.Topic(topic)
		if !ok {
			return nil, errTopicNotFound
		}
		return seenTopic(found, network), nil
	})
}

func seenTopic(t registry.Topic, network registry.Network) registry.Topic {
	for i, p := range t.Producers {
		t.Producers[i] = network.Seen(p)
	}
	return t
}

func (s *Server) channels(w http.ResponseWriter, r *http.Request, query url.Values) error {
	if !query.Has("topic") {
		return errMissingTopic
	}
	topic := query.Get("topic")
	if from, ok := remoteIP(r.RemoteAddr); ok && registry.ValidName(topic) {
		s.cfg.Sessions.ChannelsAsked(topic, from)
	}
	info, err := s.await(r, query)
	if err != nil {
		return err
	}
	channels, err := s.fallbacks.channels(r, query, &info)
	if err == nil {
		s.mark(w, info)
		writeJSON(w, http.StatusOK, map[string][]string{"channels": channels})
	}
	return err
}

func (s *Server) topics(w http.ResponseWriter, r *http.Request, query url.Values) error {
	return s.answer(w, r, query, "/topics", func(v discoveryView, _ registry.Network) (any, error) {
		return map[string][]string{"topics": v.Topics()}, nil
	})
}

func (s *Server) nodes(w http.ResponseWriter, r *http.Request, query url.Values) error {
	return s.answer(w, r, query, nodesPath, func(v discoveryView, network registry.Network) (any, error) {
		all := v.Nodes()
		for i := range all {
			all[i].ProducerInfo = network.Seen(all[i].ProducerInfo)
		}
		return map[string][]registry.Node{"producers": all}, nil
	})
}
