package httpapi

import (
	"net/http"
	"net/url"
	"time"

	"github.com/lookupd/lookupd/httpapi/internal/auth"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// queries serves the routes that read the registry.
type queries struct {
	*reader
	polls    *longPolls
	sessions sessions
	now      func() time.Time
	version  string
}

func (q *queries) info(w http.ResponseWriter, _ *http.Request, _ url.Values) error {
	writeJSON(w, http.StatusOK, map[string]string{"version": q.version})
	return nil
}

func (q *queries) lookup(w http.ResponseWriter, r *http.Request, query url.Values) error {
	topic := query.Get("topic")
	outcomeOf(w).topic = topic
	switch {
	case !query.Has("topic"):
		return errMissingTopic
	case !registry.ValidName(topic): // A topic with an invalid name cannot exist.
		return q.serveUncached(w, r, query, q.node.View, func(*store.View) (any, error) {
			return nil, errTopicNotFound
		})
	case query.Has("wait"):
		return q.polls.lookupAndWait(w, r, query, topic)
	}
	_, err := q.serveTopic(w, r, query, topic)
	return err
}

// serveTopic responds with a topic's channels and nsqds, or returns errTopicNotFound. It returns the log index too.
func (rd *reader) serveTopic(w http.ResponseWriter, r *http.Request, query url.Values, topic string) (uint64, error) {
	return rd.serveCached(w, r, query, topic, func(v discoveryView, network registry.Network) (any, error) {
		found, ok := v.Topic(topic)
		if !ok {
			return nil, errTopicNotFound
		}
		return seenTopic(found, network), nil
	})
}

func (q *queries) channels(w http.ResponseWriter, r *http.Request, query url.Values) error {
	if !query.Has("topic") {
		return errMissingTopic
	}
	topic := query.Get("topic")
	if from, ok := auth.RemoteIP(r.RemoteAddr); ok && registry.ValidName(topic) {
		q.sessions.ChannelsAsked(topic, from)
	}
	info, err := q.await(r, query)
	if err != nil {
		return err
	}
	channels, err := q.readChannels(r, query, &info)
	if err == nil {
		q.setReadHeaders(w, info.ReadInfo)
		writeJSON(w, http.StatusOK, map[string][]string{"channels": channels})
	}
	return err
}

func (q *queries) topics(w http.ResponseWriter, r *http.Request, query url.Values) error {
	_, err := q.serveCached(w, r, query, "/topics", func(v discoveryView, _ registry.Network) (any, error) {
		return map[string][]string{"topics": v.Topics()}, nil
	})
	return err
}

func (q *queries) nodes(w http.ResponseWriter, r *http.Request, query url.Values) error {
	_, err := q.serveCached(w, r, query, api.PathNodes, func(v discoveryView, network registry.Network) (any, error) {
		all := v.Nodes()
		for i := range all {
			all[i].ProducerInfo = network.Seen(all[i].ProducerInfo)
		}
		return map[string][]registry.Node{"producers": all}, nil
	})
	return err
}

func seenTopic(t registry.Topic, network registry.Network) registry.Topic {
	for i, p := range t.Producers {
		t.Producers[i] = network.Seen(p)
	}
	return t
}
