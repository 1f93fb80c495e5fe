// Package fallback computes what a peer serves without a quorum: its last applied state, corrected
// by what its own nsqds have registered and withdrawn. Such a peer knows at least what an nsqlookupd
// in its place would know. The state itself is never changed.
package fallback

import (
	"iter"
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
	// Unregistered has the topics that the nsqd has withdrawn before it was Complete.
	Unregistered map[string]bool
}

// IsCompleteFor reports whether Topics overrules what the state says about the nsqd in a topic.
func (n NSQD) IsCompleteFor(topic string) bool { return n.Complete || n.Unregistered[topic] }

// TopicNSQD is what this peer's own connections say about one topic of an nsqd.
type TopicNSQD struct {
	ID       registry.ProducerID
	Info     registry.ProducerInfo
	Complete bool // See NSQD.IsCompleteFor. It is false for an nsqd that this peer does not know first-hand.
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

// listings returns what the state says about the nsqds of the topics. It ignores repairs and expired tombstones,
// because only a leader can end them.
func (v View) listings(topics ...string) iter.Seq[store.Listing] {
	ignored := store.ByRepair
	if v.TombstonesExpired {
		ignored |= store.ByTombstone
	}
	topics = slices.DeleteFunc(topics, func(topic string) bool { return v.isDeleted(topic, "") })
	return v.State.Listings(ignored, topics...)
}

// merge decides whether an nsqd has a topic, and whether lookups omit it all the same. If isStored is set, the state
// has that registration, and stored are the reasons that hide it. A connection overrules the state's silence.
func (v View) merge(local TopicNSQD, stored store.Reasons, isStored bool) (has, hidden bool) {
	if !isStored {
		return local.Declared, v.State.IsDrained(local.ID)
	}
	return local.Declared || !local.Complete && stored&store.BySilence == 0, stored&^store.BySilence != 0
}

func (v View) isDeleted(topic, channel string) bool {
	return v.Deleted[registry.Name{Topic: topic}] || v.Deleted[registry.Name{Topic: topic, Channel: channel}]
}

// Topic returns the channels and nsqds of a topic, and whether it exists.
func (v View) Topic(name string) (registry.Topic, bool) {
	if !registry.ValidName(name) {
		return v.State.Topic(name)
	}
	stored, channels := slices.AppendSeq(make([]store.Listing, 0, 4), v.listings(name)), v.storedChannels(name)
	exists := v.State.ShowsTopic(name) && !v.isDeleted(name, "")
	ids := make([]registry.ProducerID, len(stored))
	for i, l := range stored {
		ids[i] = l.NSQD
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
		var row store.Listing
		i, isStored := slices.BinarySearch(ids, nsqd.ID)
		if isStored {
			row = stored[i]
		}
		channels, exists = append(channels, nsqd.Channels...), exists || nsqd.Declared
		if has, hidden := v.merge(nsqd, row.Hidden, isStored); has && !hidden {
			if !nsqd.Declared {
				nsqd.Info = row.Info()
			}
			producers = append(producers, nsqd.Info)
		}
	}
	return registry.Topic{Channels: sortedSet(channels), Producers: producers}, exists
}

func (v View) storedChannels(topic string) []string {
	return slices.DeleteFunc(v.State.Channels(topic), func(channel string) bool { return v.isDeleted(topic, channel) })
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
		if !registry.IsEphemeral(name) && !v.isDeleted(name, "") {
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
	stored := map[registry.ProducerID]map[string]store.Reasons{}
	for l := range v.listings(v.State.Topics()...) {
		if stored[l.NSQD] == nil {
			stored[l.NSQD] = map[string]store.Reasons{}
		}
		stored[l.NSQD][l.Topic] = l.Hidden
	}
	nodes, local := []registry.Node{}, v.Local.All()
	for _, nsqd := range v.nsqds(local) {
		id := nsqd.ID()
		node, own := registry.Node{ProducerInfo: nsqd.ProducerInfo, Topics: []string{}, Tombstones: []bool{}}, local[id]
		topics := slices.AppendSeq(slices.Collect(maps.Keys(stored[id])), maps.Keys(own.Topics))
		for _, topic := range sortedSet(topics) {
			reasons, isStored := stored[id][topic]
			_, declared := own.Topics[topic]
			one := TopicNSQD{ID: id, Complete: own.IsCompleteFor(topic), Declared: declared}
			if has, hidden := v.merge(one, reasons, isStored); has {
				node.Topics, node.Tombstones = append(node.Topics, topic), append(node.Tombstones, hidden)
			}
		}
		nodes = append(nodes, node)
	}
	return nodes
}

// NSQDs returns all nsqds with their drain state.
func (v View) NSQDs() []registry.NSQD { return v.nsqds(v.Local.All()) }

func (v View) nsqds(local map[registry.ProducerID]NSQD) []registry.NSQD {
	nsqds := byID(v.State.NSQDs())
	for id, nsqd := range local {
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
