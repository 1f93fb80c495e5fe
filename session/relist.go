package session

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// A deletion in lookupd removes the registrations of nsqds that still have the name, and nsqd sends them again only
// when it reconnects. This file keeps track of such topics, and registers them again when an operator relists them.

// unlistedTopic is a topic that the nsqd declares, and that this peer has not held since a deletion.
type unlistedTopic struct {
	deletedAt uint64    // deletedAt is the log index of the latest deletion.
	since     time.Time // since is when this peer noticed that deletion.
	relisted  bool      // relisted is set if the topic has been relisted since.
	// elsewhere is set if lookups return the nsqd all the same, because it has registered the topic with another peer.
	elsewhere bool
}

// listing is what the registry says about a topic that a session declares.
type listing struct {
	s                     *session
	topic                 string
	channels              []string // channels are those that the session declares in the topic.
	deletedAt, relistedAt uint64   // These are log indexes.
	held, elsewhere       bool
	// recreated has the channels that an operator has deleted and then created again. The deletion has removed the
	// nsqd's registration, and nsqd does not send it again by itself.
	recreated []string
}

// UnlistedTopic is a topic whose lookups omit nsqds of this peer, because it was deleted in lookupd but not on them.
type UnlistedTopic struct {
	Topic string
	NSQDs int
	First registry.ProducerID // First is the lowest ID of those nsqds.
	Age   time.Duration       // Age is the time since this peer noticed the deletion.
	// Recent is set while nsqadmin may still be deleting the topic on the nsqds.
	Recent bool
	// Relisted is set if the deletion is being undone, which waits for a PING of each nsqd.
	Relisted bool
}

// Unlisted returns the unlisted topics, the oldest deletion first. It ignores silent nsqds, which lookups omit anyway.
func (m *Manager) Unlisted() []UnlistedTopic {
	now, all := time.Now(), map[string]UnlistedTopic{}
	m.forEach(func(s *session) {
		for topic, u := range s.unlisted {
			if s.silent || u.elsewhere || !s.declaresLocked(registry.Name{Topic: topic}) {
				continue
			}
			sum := all[topic]
			age := max(sum.Age, now.Sub(u.since))
			all[topic] = UnlistedTopic{
				Topic: topic, NSQDs: sum.NSQDs + 1, First: min(cmp.Or(sum.First, s.producer), s.producer),
				Age: age, Recent: age < deletionGrace, Relisted: u.relisted,
			}
		}
	})
	return slices.SortedFunc(maps.Values(all), func(a, b UnlistedTopic) int {
		return cmp.Or(cmp.Compare(b.Age, a.Age), cmp.Compare(a.Topic, b.Topic))
	})
}

// checkListings updates the unlisted topics of all sessions, and undoes deletions. Unless a topic has been deleted or
// relisted since the previous call, it reads only the topics that are unlisted already.
func (m *Manager) checkListings(now time.Time) {
	var lastChange uint64
	_ = m.cfg.Cluster.View(func(v *store.View) error { // View fails only while the peer stops.
		lastChange = v.LastListingChange()
		return nil
	})
	var changed []string
	if lastChange > m.listingsChecked {
		changed = m.changedTopics()
	}
	listings := m.listingsOf(changed)
	err := m.cfg.Cluster.View(func(v *store.View) error {
		for i := range listings {
			listings[i].read(v)
		}
		return nil
	})
	if err != nil {
		return // The peer is stopping.
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range listings {
		l.updateLocked(now)
	}
	m.listingsChecked = lastChange
}

// changedTopics returns the declared topics that were deleted or relisted since the previous check.
func (m *Manager) changedTopics() []string {
	m.mu.Lock()
	topics := slices.Collect(maps.Keys(m.byTopic))
	m.mu.Unlock()
	_ = m.cfg.Cluster.View(func(v *store.View) error { // View fails only while the peer stops.
		topics = slices.DeleteFunc(topics, func(topic string) bool {
			deletedAt, relistedAt := v.ListingChanges(registry.Name{Topic: topic})
			return max(deletedAt, relistedAt) <= m.listingsChecked
		})
		return nil
	})
	return topics
}

// listingsOf returns an unread listing for each session that declares one of the topics, and for each unlisted topic.
func (m *Manager) listingsOf(topics []string) (listings []listing) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, topic := range topics {
		for _, c := range m.byTopic[topic] {
			listings = append(listings, c.s.listingLocked(topic))
		}
	}
	for _, s := range m.sessions {
		for topic := range s.unlisted {
			listings = append(listings, s.listingLocked(topic))
		}
	}
	return listings
}

func (s *session) listingLocked(topic string) listing {
	l := listing{s: s, topic: topic}
	for _, c := range s.connections {
		l.channels = append(l.channels, c.declared.topics[topic]...)
	}
	return l
}

func (l *listing) read(v *store.View) {
	m := l.s.m
	l.deletedAt, l.relistedAt = v.ListingChanges(registry.Name{Topic: l.topic})
	l.held = v.Holds(m.cfg.Node, l.s.producer, l.topic, "")
	l.elsewhere = !l.held && v.HasRegistered(l.s.producer, l.topic)
	if !l.held || l.relistedAt <= m.listingsChecked {
		return
	}
	l.recreated = slices.DeleteFunc(slices.Clone(l.channels), func(channel string) bool {
		deletedAt, _ := v.ListingChanges(registry.Name{Topic: l.topic, Channel: channel})
		isUndone := max(deletedAt, l.deletedAt) != 0 && deletedAt <= l.relistedAt // A later deletion stands.
		return !isUndone || !v.Exists(l.topic, channel) || v.Holds(m.cfg.Node, l.s.producer, l.topic, channel)
	})
}

func (l listing) updateLocked(now time.Time) {
	s, topic := l.s, registry.Name{Topic: l.topic}
	replay := change{kind: relisted, after: l.relistedAt}
	for _, channel := range l.recreated {
		if name := (registry.Name{Topic: l.topic, Channel: channel}); s.declaresLocked(name) {
			s.queueOnceLocked(name, replay)
		}
	}
	if l.held || l.deletedAt == 0 || !s.declaresLocked(topic) {
		delete(s.unlisted, l.topic)
		return
	}
	u := s.unlisted[l.topic]
	if u.deletedAt != l.deletedAt {
		u.deletedAt, u.since = l.deletedAt, now
	}
	u.relisted, u.elsewhere = l.relistedAt != 0, l.elsewhere
	s.unlisted[l.topic] = u
	if !u.relisted || s.m.queued >= maxRestoring {
		return
	}
	for _, c := range s.connections {
		// The topic may have been deleted on the nsqd as well, and be meant to start without its old channels.
		if !c.keepsLocked(topic, u.since) {
			continue
		}
		// The names date from the deletion, so that a repair gives them to an nsqd that has created the topic since.
		replay.after = l.deletedAt
		for _, channel := range append([]string{""}, c.declared.topics[l.topic]...) {
			s.queueOnceLocked(registry.Name{Topic: l.topic, Channel: channel}, replay)
		}
	}
}
