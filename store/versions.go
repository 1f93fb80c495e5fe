package store

import (
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/lookupd/lookupd/registry"
)

// versionSlots bounds the memory of versions. Topics that share a slot only seem to change more often than they do.
const versionSlots = 1 << 14

// versions records the log index at which the rows behind each lookup last changed. It is not part of the replicated
// state. A version rises before its transaction commits, so no View can see a change that it does not cover.
type versions struct {
	// addresses concerns every topic. It starts at the index of the snapshot, before which nothing is known.
	addresses atomic.Uint64
	topics    [versionSlots]atomic.Uint64
}

func (vs *versions) ofTopic(topic string) *atomic.Uint64 {
	return &vs.topics[xxhash.Sum64String(topic)%versionSlots]
}

// AddressesChangedAfter reports whether Addresses or EmptiedNetworks may return something else than they did at an
// earlier log index.
func (v *View) AddressesChangedAfter(index uint64) bool { return v.versions.addresses.Load() > index }

// LookupChangedAfter reports whether Topic, or the addresses of the nsqds in it, may differ from what they were at an
// earlier log index.
func (v *View) LookupChangedAfter(topic string, index uint64) bool {
	return v.versions.ofTopic(topic).Load() > index || v.AddressesChangedAfter(index)
}

// invalidate raises the versions of the lookups that read a row. It is called for every row that is added, overwritten
// or removed, so a new command needs no change here. A new kind of row that View.Topic reads does.
func (c *Change) invalidate(t table, key []byte, overwritten bool) {
	switch t {
	case producersTable:
		c.invalidateTopicsOf(registry.ProducerID(key))
	case topicsTable:
		switch topic, rest := splitKey(key); {
		case len(rest) == 0, rest[0] == channelTag:
			if !overwritten { // A lookup shows only that the name exists.
				c.invalidateTopic(string(topic))
			}
		case rest[0] == producerTag:
			c.invalidateTopic(string(topic))
		}
	case peersTable:
		switch key[0] {
		case drainTag:
			c.invalidateTopicsOf(registry.ProducerID(key[1:]))
		case repairTag:
			c.invalidateTopic(parsePlacement(key[1:]).topic)
		case addressTag, networkTag:
			c.versions.addresses.Store(c.meta.Index)
		}
	}
}

func (c *Change) invalidateTopic(topic string) { c.versions.ofTopic(topic).Store(c.meta.Index) }

func (c *Change) invalidateTopicsOf(p registry.ProducerID) {
	for topic := range c.indexes.topicsOf(p) {
		c.invalidateTopic(topic)
	}
}
