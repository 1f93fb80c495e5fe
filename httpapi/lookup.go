package httpapi

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"

	"github.com/lookupd/lookupd/httpapi/internal/auth"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// queries serves the routes that read the registry.
type queries struct {
	*reader
	auth    *auth.Authorizer
	polls   *longPolls
	version string
}

func (q *queries) info(w http.ResponseWriter, _ *request, _ url.Values) error {
	writeJSON(w, http.StatusOK, map[string]string{"version": q.version})
	return nil
}

func (q *queries) lookup(w http.ResponseWriter, r *request, query url.Values) error {
	topic := query.Get("topic")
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
func (rd *reader) serveTopic(w http.ResponseWriter, r *request, query url.Values, topic string) (uint64, error) {
	return rd.serveCached(w, r, query, topic, func(v discoveryView, network clientNetwork) (any, error) {
		if state, ok := v.(*store.View); ok && state.ShowsTopic(topic) {
			return encodeTopic(state, topic, network), nil
		}
		found, ok := v.Topic(topic)
		if !ok {
			return nil, errTopicNotFound
		}
		return seenTopic(found, network.addresses), nil
	})
}

// encodeTopic returns the JSON of a registry.Topic, but encodes each nsqd only once for all topics and requests.
func encodeTopic(v *store.View, topic string, network clientNetwork) json.RawMessage {
	head := slices.Concat([]byte(`{"channels":`), mustMarshal(v.Channels(topic)), []byte(`,"producers":[`))
	parts := v.AppendListed(append(make([][]byte, 0, 256), head), topic)
	nsqds := parts[1:]
	network.table.nsqds.Replace(nsqds, network.name, func(row []byte) []byte {
		info, ok := v.DecodeInfo(row)
		if !ok {
			return nil // The View fails the request.
		}
		return append([]byte(","), mustMarshal(network.addresses.Seen(info))...)
	})
	if len(nsqds) > 0 {
		nsqds[0] = bytes.TrimPrefix(nsqds[0], []byte(","))
	}
	return bytes.Join(append(parts, []byte("]}")), nil)
}

func (q *queries) channels(w http.ResponseWriter, r *request, query url.Values) error {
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

func (q *queries) topics(w http.ResponseWriter, r *request, query url.Values) error {
	_, err := q.serveCached(w, r, query, "/topics", func(v discoveryView, _ clientNetwork) (any, error) {
		return map[string][]string{"topics": v.Topics()}, nil
	})
	return err
}

func (q *queries) nodes(w http.ResponseWriter, r *request, query url.Values) error {
	_, err := q.serveCached(w, r, query, api.PathNodes, func(v discoveryView, network clientNetwork) (any, error) {
		all := v.Nodes()
		for i := range all {
			all[i].ProducerInfo = network.addresses.Seen(all[i].ProducerInfo)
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
