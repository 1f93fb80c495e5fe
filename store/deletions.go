package store

import (
	"encoding/binary"

	"github.com/lookupd/lookupd/registry"
)

// The state records the log index of deletions under a 16-bit hash of the name. That bounds the number of rows, so none
// has to expire. The price is that DeletedAfter can be true because another name with the same hash was deleted.

func (c *Change) recordDeletion(name Name) {
	if c.hasFormat(SessionFormat) {
		c.replace(peersTable, deletionKey(name), binary.AppendUvarint(nil, c.meta.Index))
	}
}

// DeletedAfter reports whether the name does not exist, and may have been deleted by an operator after a log index,
// alone or with its topic. It knows no deletion from before SessionFormat.
func (v *View) DeletedAfter(name Name, index uint64) bool {
	deleted := v.lastDeletion(name) > index || name.Channel != "" && v.lastDeletion(Name{Topic: name.Topic}) > index
	return deleted && !v.Exists(name.Topic, name.Channel)
}

func (v *View) lastDeletion(name Name) uint64 { return v.indexRow(deletionKey(name)) }

// RelistTopic is CreateTopic, and asks the peers to undo what deletions have done to the topic's registrations.
func (c *Change) RelistTopic(topic string) registry.Result {
	created := c.CreateTopic(topic)
	key := nameKey(Name{Topic: topic})
	old := c.get(topicsTable, key)
	indexes := c.decodeName(key, old)
	indexes.relisted = c.meta.Index
	c.putName(key, old, indexes)
	c.recordListingChange()
	return created
}

func (c *Change) recordListingChange() {
	if c.hasFormat(RepairFormat) {
		c.replace(peersTable, []byte{listingTag}, binary.AppendUvarint(nil, c.meta.Index))
	}
}

// LastListingChange returns the log index at which any topic was last deleted or relisted, from RepairFormat on.
func (v *View) LastListingChange() uint64 { return v.indexRow([]byte{listingTag}) }

// ListingChanges returns the log indexes at which a topic or channel may last have been deleted by its own name, and at
// which it was last relisted. relisted is 0 for a channel, and for a topic that has been deleted since.
func (v *View) ListingChanges(name Name) (deleted, relisted uint64) {
	return v.lastDeletion(name), v.nameIndexes(name).relisted
}

// HasRegistered reports whether any peer holds a topic for an nsqd.
func (v *View) HasRegistered(p registry.ProducerID, topic string) bool {
	_, _, found := v.registration(registrationKey(topic, "", p))
	return found
}
