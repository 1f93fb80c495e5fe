// Package fallback computes what a peer serves without a quorum: its last applied state, corrected
// by what its own nsqds have registered and withdrawn. Such a peer knows at least what an nsqlookupd
// in its place would know. The state itself is never changed.
package fallback

import (
	"maps"
	"slices"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// NSQD is what this peer's own connections say about an nsqd, whether committed or not.
type NSQD struct {
	Info registry.ProducerInfo
	// Gone is set if the nsqd has disconnected or fallen silent. It then has no topics.
	Gone bool
	// Complete is set once the nsqd has finished its initial registration, or is gone. Only then
	// does a name that is missing from Topics count as withdrawn.
	Complete bool
	Topics   map[string][]string // The channels of each topic.
}

// TopicNSQD is what this peer's own connections say about one topic of an nsqd.
type TopicNSQD struct {
	ID       registry.ProducerID
	Info     registry.ProducerInfo
	Complete bool // See NSQD.Complete. It is false for an nsqd that this peer does not know first-hand.
	Declared bool // The nsqd has the topic.
	Channels []string
}

// Source gives access to this peer's connections. It is safe for concurrent use, and returns copies.
type Source interface {
	// All returns every nsqd about which this peer has first-hand information.
	All() map[registry.ProducerID]NSQD
	// Topic returns the nsqds that have a topic or are in also, sorted by ID. Its cost does not depend
	// on other topics or nsqds.
	Topic(topic string, also []registry.ProducerID) []TopicNSQD
	// WaitingChannels returns the durable channels of a topic that were registered with this peer, but that its state
	// does not show yet. It reads the state, so call it before opening a view, and never inside one.
	WaitingChannels(topic string) []string
}

// View has the queries of store.View that lookups need. It is valid for one request.
type View struct {
	State *store.View
	Local Source
	// TombstonesExpired is set if the outage has outlasted any tombstone, which only a leader can remove.
	TombstonesExpired bool
	// Deleted has the names that State still shows, although a restarted peer may have applied their deletion before.
	Deleted map[registry.Name]bool
}

// Topic returns the channels and nsqds of a topic, and whether it exists.
func (v View) Topic(name string) (registry.Topic, bool) {
	if !registry.ValidName(name) {
		return v.State.Topic(name)
	}
	stored, channels, exists := v.State.NSQDsOf(name), v.storedChannels(name), v.State.Exists(name, "")
	if v.Deleted[registry.Name{Topic: name}] {
		stored, exists = nil, false
	}
	ids := make([]registry.ProducerID, len(stored))
	for i, nsqd := range stored {
		ids[i] = nsqd.ID()
	}
	local := v.Local.Topic(name, ids)

	// An ephemeral name goes with its last nsqd. If this peer has complete information about all of
	// the topic's nsqds, their connections alone decide which of those names exist.
	uncertain := func(nsqd TopicNSQD) bool {
		_, isStored := slices.BinarySearch(ids, nsqd.ID)
		return isStored && !nsqd.Complete
	}
	if len(stored) > 0 && !slices.ContainsFunc(local, uncertain) {
		channels = slices.DeleteFunc(channels, registry.IsEphemeral)
		exists = !registry.IsEphemeral(name) || len(channels) > 0
	}
	producers := make([]registry.ProducerInfo, 0, len(local))
	for _, nsqd := range local {
		var row store.TopicNSQD
		if i, isStored := slices.BinarySearch(ids, nsqd.ID); isStored {
			row = stored[i]
		}
		channels, exists = append(channels, nsqd.Channels...), exists || nsqd.Declared
		if nsqd.Declared && !v.hides(nsqd.ID, row.State == registry.IsTombstoned) {
			producers = append(producers, nsqd.Info)
		} else if !nsqd.Complete && row.State == registry.IsFound {
			producers = append(producers, row.ProducerInfo)
		}
	}
	return registry.Topic{Channels: sortedSet(channels), Producers: producers}, exists
}

func (v View) hides(id registry.ProducerID, tombstoned bool) bool {
	return tombstoned && !v.TombstonesExpired || v.State.IsDrained(id)
}

func (v View) storedChannels(topic string) []string {
	return slices.DeleteFunc(v.State.Channels(topic), func(channel string) bool {
		return v.Deleted[registry.Name{Topic: topic}] || v.Deleted[registry.Name{Topic: topic, Channel: channel}]
	})
}

// Channels returns the channels of a topic, except for those of Source.WaitingChannels. A durable channel that a
// connection declares is otherwise missing from the state only if it has been deleted, and nsqds must not create it.
func (v View) Channels(name string) []string {
	topic, _ := v.Topic(name)
	ephemeral := slices.DeleteFunc(topic.Channels, func(channel string) bool { return !registry.IsEphemeral(channel) })
	return sortedSet(append(slices.DeleteFunc(v.storedChannels(name), registry.IsEphemeral), ephemeral...))
}

// Merge adds the result of Source.WaitingChannels to the sorted channels of a topic, and reports whether any was new.
func Merge(channels, waiting []string) (merged []string, added bool) {
	merged = sortedSet(append(channels, waiting...))
	return merged, len(merged) > len(channels)
}

// Topics returns the names of all topics.
func (v View) Topics() []string {
	topics := slices.DeleteFunc(v.State.Topics(), func(name string) bool {
		if !registry.IsEphemeral(name) && !v.Deleted[registry.Name{Topic: name}] {
			return false
		}
		_, exists := v.Topic(name)
		return !exists
	})
	for _, nsqd := range v.Local.All() {
		topics = slices.AppendSeq(topics, maps.Keys(nsqd.Topics))
	}
	return sortedSet(topics)
}

// Nodes returns all nsqds with their topics.
func (v View) Nodes() []registry.Node {
	nodes := byID(v.State.Nodes())
	for id, nsqd := range v.Local.All() {
		stored := nodes[id]
		delete(nodes, id)
		if nsqd.Gone {
			continue
		}
		topics := slices.AppendSeq([]string{}, maps.Keys(nsqd.Topics))
		if !nsqd.Complete {
			topics = append(topics, stored.Topics...)
		}
		node := registry.Node{ProducerInfo: nsqd.Info, Topics: sortedSet(topics), Tombstones: []bool{}}
		for _, topic := range node.Topics {
			i, found := slices.BinarySearch(stored.Topics, topic)
			node.Tombstones = append(node.Tombstones, v.hides(id, found && stored.Tombstones[i]))
		}
		nodes[id] = node
	}
	return sortedValues(nodes)
}

// NSQDs returns all nsqds with their drain state.
func (v View) NSQDs() []registry.NSQD {
	nsqds := byID(v.State.NSQDs())
	for id, nsqd := range v.Local.All() {
		if nsqd.Gone {
			delete(nsqds, id)
			continue
		}
		nsqds[id] = registry.NSQD{
			ProducerInfo: nsqd.Info, Announced: id, Draining: v.State.Draining(id), Drained: v.State.IsDrained(id),
		}
	}
	return sortedValues(nsqds)
}

// DrainsAway returns the draining nsqds that are not connected.
func (v View) DrainsAway() []registry.AwayNSQD {
	away, marked := []registry.AwayNSQD{}, v.State.Drained()
	if len(marked) == 0 {
		return away
	}
	present := byID(v.NSQDs())
	for _, id := range marked {
		if _, ok := present[id]; !ok {
			away = append(away, registry.AwayNSQD{ID: id, Drained: v.State.IsDrained(id)})
		}
	}
	return away
}

func sortedSet(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

func byID[T interface{ ID() registry.ProducerID }](list []T) map[registry.ProducerID]T {
	m := make(map[registry.ProducerID]T, len(list))
	for _, item := range list {
		m[item.ID()] = item
	}
	return m
}

// sortedValues returns the values in the order of their keys. It never returns nil.
func sortedValues[T any](m map[registry.ProducerID]T) []T {
	list := make([]T, 0, len(m))
	for _, id := range slices.Sorted(maps.Keys(m)) {
		list = append(list, m[id])
	}
	return list
}
