package httpapi

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/url"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func (s *Server) createTopic(w http.ResponseWriter, r *http.Request, query url.Values) error {
	topic, err := validName(query, "topic", errMissingTopic, errInvalidTopic)
	if err != nil {
		return err
	}
	if err := s.room(r, ImportTopic{Topic: topic}); err != nil {
		return err
	}
	return s.propose(w, r, registry.CreateTopic{Topic: topic})
}

func (s *Server) createChannel(w http.ResponseWriter, r *http.Request, query url.Values) error {
	topic, channel, err := topicAndChannel(query)
	if err != nil {
		return err
	}
	if err := s.room(r, ImportTopic{Topic: topic, Channels: []string{channel}}); err != nil {
		return err
	}
	return s.propose(w, r, registry.CreateChannel{Topic: topic, Channel: channel})
}

func (s *Server) deleteTopic(w http.ResponseWriter, r *http.Request, query url.Values) error {
	return s.hide(w, r, query, registry.DeleteTopic{Topic: query.Get("topic")})
}

func (s *Server) tombstone(w http.ResponseWriter, r *http.Request, query url.Values) error {
	if topic := query.Get("topic"); query.Has("topic") && topic != "*" && !query.Has("node") {
		return errMissingNode
	}
	node, err := s.announced(r, query, query.Get("topic"), query.Get("node"))
	if err != nil {
		return err
	}
	return s.hide(w, r, query, registry.Tombstone{Topic: query.Get("topic"), Node: node})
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

// hide does a write that may name what does not exist, and then succeeds: any
// topic but "*", which means all topics to nsqlookupd, and nothing here. A name
// that cannot exist is not proposed; the barrier still proves a quorum.
func (s *Server) hide(w http.ResponseWriter, r *http.Request, query url.Values, command registry.Command) error {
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

// propose has a command committed, logs who changed what and answers, unless it
// returns an error: a refusal by the state or one of node.Propose.
func (s *Server) propose(w http.ResponseWriter, r *http.Request, c registry.Command) error {
	ctx, cancel := context.WithTimeout(r.Context(), s.cfg.limits.AnswerWithin)
	defer cancel()
	results, index, err := s.cfg.Cluster.Propose(ctx, askedBy(r, c))
	if err != nil {
		return err
	}
	s.mark(w, cluster.ReadInfo{Index: index})
	var about []slog.Attr
	values := r.URL.Query()
	for _, name := range []string{"topic", "channel", "node"} {
		if value := values.Get(name); value != "" {
			about = append(about, slog.String(name, logring.Clip(value)))
		}
	}
	about = append(about, slog.Uint64("index", index), slog.Bool("changed", results[0] == registry.ResultChanged),
		slog.String("remote", r.RemoteAddr))
	s.cfg.Logger.LogAttrs(ctx, slog.LevelInfo, "HTTP write "+r.URL.Path, about...)
	if refusal := results[0].Err(); refusal != nil {
		// What led to it may be new to this peer, such as a deletion by another one.
		if err := s.cfg.Cluster.WaitApplied(ctx, index); err != nil {
			return err
		}
		return refusal
	}
	writeDone(w)
	return nil
}

// askedBy has the registry remember who wants the change.
func askedBy(r *http.Request, c registry.Command) registry.Command {
	address, known := remoteIP(r.RemoteAddr)
	if !known {
		return c
	}
	return registry.Asked{Command: c, By: address.String()}
}

// room refuses to create what would exceed a limit on the registry, or on what an address
// that is no admin's may create.
func (s *Server) room(r *http.Request, names ...ImportTopic) error {
	created := 0
	look := func(v *store.View) error {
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
	err := s.cfg.Cluster.View(look)
	if errors.Is(err, errLimit) { // this peer's state may lag behind a deletion that has made room
		if _, err := s.awaitQuorum(); err != nil {
			return err
		}
		err = s.cfg.Cluster.View(look)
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

// validName returns the name in a parameter.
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
