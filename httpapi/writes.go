package httpapi

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"sync"
	"time"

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
	if err != nil || created == 0 || s.adminBy(r) != "" {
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

const (
	// rememberFor is how long a channel deleted through another peer may be
	// deleted here once more.
	rememberFor = 60 * time.Second
	// maxRemembered bounds the memory; beyond it all are forgotten and a repeated
	// delete is a 404, which nsqadmin shows as a warning.
	maxRemembered = 10_000
)

// deletions remembers which channels other peers deleted since this one is ready.
// nsqadmin sends each delete to every lookupd it knows; each nsqlookupd has a copy
// of its own to delete, lookupd's peers have one together. So the delete that finds
// nothing, because another peer was first, is a success, once per peer.
type deletions struct {
	node node
	now  func() time.Time

	mu     sync.Mutex
	seen   uint64                      // log index up to which the feed was read
	byName map[registry.Name]time.Time // when this peer heard of the deletion
}

// follow reads the feed until ctx ends, so that deletions get their times.
func (d *deletions) follow(ctx context.Context) {
	for d.node.Feed().Wait(ctx, d.catchUp()) == nil {
	}
}

// take reports whether another peer deleted the channel lately, and forgets it:
// a repeat here finds nothing. This peer's state must have applied what
// the leader had when it refused.
func (d *deletions) take(name registry.Name) bool {
	d.catchUp()
	d.mu.Lock()
	defer d.mu.Unlock()
	at, found := d.byName[name]
	delete(d.byName, name)
	return found && d.now().Sub(at) < rememberFor
}

// catchUp reads what the feed has and returns the index up to which it was read. After a
// restored snapshot, or if this peer was too slow, some deletions stay unknown: a repeated
// delete of theirs is a 404.
func (d *deletions) catchUp() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	events, last, _ := d.node.Feed().Since(d.seen)
	d.seen = last
	// A peer that starts applies again what was deleted long ago.
	readyAt, ready := d.node.ReadyAt()
	for _, e := range events {
		if !ready || e.Index <= readyAt || e.Kind != registry.ChannelDeleted || e.Producer != "" {
			continue
		}
		name := registry.Name{Topic: e.Topic, Channel: e.Channel}
		if e.Origin.Name() == d.node.ID().Name() { // under an older id too, from before its disk was lost
			delete(d.byName, name)
			continue
		}
		now := d.now()
		if len(d.byName) >= maxRemembered {
			maps.DeleteFunc(d.byName, func(_ registry.Name, at time.Time) bool { return now.Sub(at) >= rememberFor })
		}
		if len(d.byName) >= maxRemembered {
			clear(d.byName)
		}
		d.byName[name] = now
	}
	return last
}
