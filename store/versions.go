package store

import (
	"bytes"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/lookupd/lookupd/registry"
)

// versionSlots bounds the memory of versions. Topics and nsqds that share a slot only seem to change more often than
// they do.
const versionSlots = 1 << 14

// versions records the log index at which the rows behind each lookup, and the row of each nsqd, last changed. It is
// not part of the replicated state. A version rises before its transaction commits, so no View can see a change that it
// does not cover.
type versions struct {
	// addresses concerns every topic and nsqd. It starts at the index of the snapshot, before which nothing is known.
	addresses atomic.Uint64
	slots     [versionSlots]atomic.Uint64
}

// of returns the version of a topic or an nsqd.
func (vs *versions) of(name string) *atomic.Uint64 {
	return &vs.slots[xxhash.Sum64String(name)%versionSlots]
}

// AddressesChangedAfter reports whether Addresses or EmptiedNetworks may return something else than they did at an
// earlier log index.
func (v *View) AddressesChangedAfter(index uint64) bool { return v.versions.addresses.Load() > index }

// LookupChangedAfter reports whether Topic, or the addresses of the nsqds in it, may differ from what they were at an
// earlier log index.
func (v *View) LookupChangedAfter(topic string, index uint64) bool {
	return v.versions.of(topic).Load() > index || v.AddressesChangedAfter(index)
}

// ProducerChangedAfter reports whether Producer may return something else than it did at an earlier log index.
func (v *View) ProducerChangedAfter(p registry.ProducerID, index uint64) bool {
	return v.versions.of(string(p)).Load() > index || v.AddressesChangedAfter(index)
}

// invalidate raises the versions of the lookups that read a row. It is called for every row that is added, overwritten
// or removed, so a new command needs no change here. A new kind of row that View.Topic reads does.
//
// An nsqd joins and leaves the peers one after another, but lookups do not show which of them have it. Every holder of
// a registration has a session, so the holders and sessions matter only while a session is suspended.
func (c *Change) invalidate(t table, key, old, value []byte) {
	overwritten := old != nil && value != nil
	switch t {
	case producersTable:
		c.versions.of(string(key)).Store(c.meta.Index)
		if !overwritten || !isSameToLookups(old, value) {
			c.invalidateTopicsOf(registry.ProducerID(key))
		}
	case topicsTable:
		switch topic, rest := splitKey(key); {
		case len(rest) == 0, rest[0] == channelTag:
			if !overwritten { // A lookup shows only that the name exists.
				c.invalidateTopic(string(topic))
			}
		case rest[0] == producerTag:
			if !overwritten || !c.isListedAlike(rest[1:], old, value) {
				c.invalidateTopic(string(topic))
			}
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

// isSameToLookups reports whether lookups cannot tell two rows of an nsqd apart.
func isSameToLookups(before, after []byte) bool {
	var was, is producerRow
	isValid := was.decode(before) && is.decode(after)
	return isValid && bytes.Equal(was.info, is.info) && !was.hasSuspended() && !is.hasSuspended()
}

// isListedAlike reports whether lookups cannot tell two rows of an nsqd's registration of a topic apart.
func (c *Change) isListedAlike(nsqd, before, after []byte) bool {
	var was, is registration
	var producer producerRow
	isValid := was.decode(before) && is.decode(after) && producer.decode(c.get(producersTable, nsqd))
	return isValid && was.tombstonedAt == is.tombstonedAt && !producer.hasSuspended()
}

func (c *Change) invalidateTopic(topic string) { c.versions.of(topic).Store(c.meta.Index) }

func (c *Change) invalidateTopicsOf(p registry.ProducerID) {
	for topic := range c.indexes.topicsOf(p) {
		c.invalidateTopic(topic)
	}
}
