package httpapi

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/url"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func (s *Server) createTopic(w http.ResponseWriter, r *http.Request, query url.Values) error {
	topic, err := validName(query, "topic", errMissingTopic, errInvalidTopic)
	if err != nil {
		return err
	}
	if err := s.checkLimits(r, api.ImportTopic{Topic: topic}); err != nil {
		return err
	}
	return s.propose(w, r, registry.CreateTopic{Topic: topic})
}

func (s *Server) createChannel(w http.ResponseWriter, r *http.Request, query url.Values) error {
	topic, channel, err := topicAndChannel(query)
	if err != nil {
		return err
	}
	if err := s.checkLimits(r, api.ImportTopic{Topic: topic, Channels: []string{channel}}); err != nil {
		return err
	}
	return s.propose(w, r, registry.CreateChannel{Topic: topic, Channel: channel})
}

func (s *Server) deleteTopic(w http.ResponseWriter, r *http.Request, query url.Values) error {
	return s.proposeRemoval(w, r, query, registry.DeleteTopic{Topic: query.Get("topic")})
}

func (s *Server) tombstone(w http.ResponseWriter, r *http.Request, query url.Values) error {
	if topic := query.Get("topic"); query.Has("topic") && topic != "*" && !query.Has("node") {
		return errMissingNode
	}
	node, err := s.announced(r, query, query.Get("topic"), query.Get("node"))
	if err != nil {
		return err
	}
	return s.proposeRemoval(w, r, query, registry.Tombstone{Topic: query.Get("topic"), Node: node})
}

func (s *Server) deleteChannel(w http.ResponseWriter, r *http.Request, query url.Values) error {
	topic, channel, err := topicAndChannel(query)
	if err != nil {
		return err
	}
	err = s.propose(w, r, registry.DeleteChannel{Topic: topic, Channel: channel})
	if errors.Is(err, registry.ErrChannelNotFound) && s.deletions.take(registry.Name{Topic: topic, Channel: channel}) {
		writeDone(w)
		return nil
	}
	return err
}

// proposeRemoval handles a topic deletion or a tombstone, which succeed even if the topic does not exist. It rejects
// "*", which is a wildcard in nsqlookupd. An invalid name needs no proposal, but still requires a quorum.
func (s *Server) proposeRemoval(
	w http.ResponseWriter, r *http.Request, query url.Values, command registry.Command,
) error {
	topic := query.Get("topic")
	switch {
	case !query.Has("topic"):
		return errMissingTopic
	case topic == "*":
		return errInvalidTopic
	case registry.ValidName(topic):
		return s.propose(w, r, command)
	}
	info, err := s.awaitQuorum()
	if err != nil {
		return err
	}
	s.mark(w, info)
	writeDone(w)
	return nil
}

// propose commits a command, logs who made the change and writes the response. It returns an error if the commit fails
// or the state machine rejects the command.
func (s *Server) propose(w http.ResponseWriter, r *http.Request, c registry.Command) error {
	ctx, cancel := context.WithTimeout(r.Context(), s.cfg.limits.AnswerWithin)
	defer cancel()
	results, index, err := s.cfg.Cluster.Propose(ctx, withClientAddress(r, c))
	if err != nil {
		return err
	}
	s.mark(w, cluster.ReadInfo{Index: index})
	var attrs []slog.Attr
	values := r.URL.Query()
	for _, name := range []string{"topic", "channel", "node"} {
		if value := values.Get(name); value != "" {
			attrs = append(attrs, slog.String(name, logring.Clip(value)))
		}
	}
	attrs = append(attrs, slog.Uint64("index", index), slog.Bool("changed", results[0] == registry.ResultChanged),
		slog.String("remote", r.RemoteAddr))
	s.cfg.Logger.LogAttrs(ctx, slog.LevelInfo, "HTTP write "+r.URL.Path, attrs...)
	if refusal := results[0].Err(); refusal != nil {
		// Catch up first, so that the caller can see what caused the rejection, such as a deletion at another peer.
		if err := s.cfg.Cluster.WaitApplied(ctx, index); err != nil {
			return err
		}
		return refusal
	}
	writeDone(w)
	return nil
}

// withClientAddress adds the client's IP address to a command, for the change history.
func withClientAddress(r *http.Request, c registry.Command) registry.Command {
	address, known := remoteIP(r.RemoteAddr)
	if !known {
		return c
	}
	return registry.Asked{Command: c, By: address.String()}
}

// checkLimits returns an error if creating the names would exceed a registry limit or the client's rate limit. Admins
// have no rate limit.
func (s *Server) checkLimits(r *http.Request, names ...ImportTopic) error {
	created := 0
	check := func(v *store.View) error {
		room := s.cfg.Registry.Room(v)
		for _, t := range names {
			for _, channel := range append([]string{""}, t.Channels...) {
				if !room.Allow(t.Topic, channel) {
					return errLimit
				}
			}
		}
		created = room.Created
		return nil
	}
	err := s.cfg.Cluster.View(check)
	if errors.Is(err, errLimit) { // This peer may not have applied a recent deletion yet, so catch up and retry.
		if _, err := s.awaitQuorum(); err != nil {
			return err
		}
		err = s.cfg.Cluster.View(check)
	}
	if err != nil || created == 0 || s.auth.AdminBy(r) != "" {
		return err
	}
	from, _ := remoteIP(r.RemoteAddr)
	for range created {
		if !s.cfg.Sessions.MayCreate(from) {
			return errTooManyNames
		}
	}
	return nil
}

// validName returns the topic or channel name in a query parameter, or one of the two given errors.
func validName(query url.Values, parameter string, missing, invalid apiError) (string, error) {
	name := query.Get(parameter)
	switch {
	case !query.Has(parameter):
		return "", missing
	case !registry.ValidName(name):
		return "", invalid
	}
	return name, nil
}

func topicAndChannel(query url.Values) (topic, channel string, err error) {
	if topic, err = validName(query, "topic", errMissingTopic, errInvalidTopic); err != nil {
		return "", "", err
	}
	channel, err = validName(query, "channel", errMissingChannel, errInvalidChannel)
	return topic, channel, err
}
