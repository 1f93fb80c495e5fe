package httpapi

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/fallback"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// discoveryView has the queries of the discovery routes. store.View and fallback.View implement it.
type discoveryView interface {
	Topic(name string) (registry.Topic, bool)
	Channels(topic string) []string
	Topics() []string
	Nodes() []registry.Node
	NSQDs() []registry.NSQD
	DrainsAway() []registry.AwayNSQD
}

// discoveryRead builds the response of a discovery route for a client's network.
type discoveryRead func(discoveryView, registry.Network) (any, error)

// deletionSource is not part of node, because a new method would break other implementations of that interface.
type deletionSource interface {
	UnappliedDeletions() map[registry.Name]bool
}

var _ deletionSource = (*cluster.Node)(nil)

// fallbacks serves the discovery routes without a quorum. It bypasses the response cache, because
// these responses change while the log index does not.
type fallbacks struct {
	node interface {
		View(func(*store.View) error) error
		NoQuorumSince() time.Duration
	}
	local             fallback.Source
	tombstoneLifetime time.Duration

	// The networks are cached per log index, because loading them reads the addresses of all nsqds.
	mu        sync.Mutex
	index     uint64
	networks  *networks
	addresses map[string]registry.Network
}

// applies reports whether a read has fallen back, as opposed to having requested stale data.
func (f *fallbacks) applies(info cluster.ReadInfo, query url.Values) bool {
	return info.Stale && !query.Has("consistency") && f.local != nil
}

// appliesBeforeReady reports whether a peer that has not caught up since its start may fall back. Its
// state may be very old, so it does so only where its connections correct that, and only without a
// leader: with one, it is about to catch up.
func (f *fallbacks) appliesBeforeReady(r *http.Request, leader string) bool {
	paths := []string{api.PathLookup, api.PathChannels, api.PathTopics, api.PathNodes, api.PathNSQDs, api.PathDebug}
	return f.local != nil && leader == "" && slices.Contains(paths, r.URL.Path)
}

// read calls fn with the corrected state, and sets info.Index.
func (f *fallbacks) read(
	r *http.Request, query url.Values, info *cluster.ReadInfo, fn func(fallback.View) error,
) error {
	v := fallback.View{Local: f.local, TombstonesExpired: f.node.NoQuorumSince() > f.tombstoneLifetime}
	if node, ok := f.node.(deletionSource); ok {
		v.Deleted = node.UnappliedDeletions()
	}
	return f.node.View(func(state *store.View) error {
		info.Index, _ = state.Applied()
		v.State = state
		if info.StaleFor == api.UnknownAge && !hasEvidence(v, r.URL.Path, query.Get("topic")) {
			return cluster.ErrNotReady
		}
		return fn(v)
	})
}

// hasEvidence reports whether a restarted peer knows anything about what a request asks for. It must
// not respond with an empty list otherwise: some clients disconnect from nsqds that are not listed.
func hasEvidence(v fallback.View, path, topic string) bool {
	switch path {
	case api.PathLookup:
		found, _ := v.Topic(topic)
		return len(found.Producers) > 0
	case api.PathChannels:
		return true // The caller decides, because it adds the waiting channels.
	case api.PathTopics:
		return len(v.Topics()) > 0
	}
	return len(v.NSQDs()) > 0
}

// render returns the JSON of a fallback response, and sets info.Index.
func (f *fallbacks) render(
	r *http.Request, query url.Values, info *cluster.ReadInfo, read discoveryRead,
) ([]byte, error) {
	var response any
	err := f.read(r, query, info, func(v fallback.View) error {
		network, err := f.network(v.State, r, query)
		if errors.Is(err, errUnknownNetwork) && info.StaleFor == api.UnknownAge {
			return cluster.ErrNotReady // The network may be newer than the snapshot.
		}
		if err == nil {
			response, err = read(v, network)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return json.Marshal(response)
}

func (f *fallbacks) network(state *store.View, r *http.Request, query url.Values) (registry.Network, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if index, _ := state.Applied(); f.networks == nil || index != f.index {
		f.index, f.networks, f.addresses = index, networksOf(state), map[string]registry.Network{}
	}
	name, err := f.networks.of(r, query)
	if _, cached := f.addresses[name]; !cached {
		f.addresses[name] = state.Network(name)
	}
	return f.addresses[name], err
}

// channels returns the channels of a topic, including those that this peer has not applied yet. nsqd creates only the
// channels that it is told about, and any other one would miss the topic's first messages. It updates info to match
// the result.
func (f *fallbacks) channels(r *http.Request, query url.Values, info *cluster.ReadInfo) (channels []string, err error) {
	topic := query.Get("topic")
	var waiting []string
	if f.local != nil && !query.Has("consistency") {
		waiting = f.local.WaitingChannels(topic)
	}
	if f.applies(*info, query) {
		err = f.read(r, query, info, func(v fallback.View) error { channels = v.Channels(topic); return nil })
	} else {
		err = f.node.View(func(v *store.View) error {
			info.Index, _ = v.Applied()
			channels = v.Channels(topic)
			return nil
		})
	}
	channels, added := fallback.Merge(channels, waiting)
	if info.Stale = info.Stale || added; err == nil && info.StaleFor == api.UnknownAge && len(channels) == 0 {
		err = cluster.ErrNotReady
	}
	return channels, err
}
